{{- range $name, $class := .Values.classes }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: {{ $name }}{{ with $class.annotations }}, annotations: {{ toJson . }}{{ end }}}
provisioner: paxfs.csi
reclaimPolicy: {{ $class.reclaimPolicy | default "Delete" }}
allowVolumeExpansion: true
{{- with $class.mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
{{- with $class.parameters }}
parameters:
  {{- range $key, $value := . }}
  {{ $key }}: {{ quote $value }}
  {{- end }}
{{- end }}
{{- end }}
