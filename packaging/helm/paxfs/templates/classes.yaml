{{- range $name, $class := .Values.classes }}
{{- $class = $class | default dict }}
{{- $present := lookup "storage.k8s.io/v1" "StorageClass" "" $name }}
{{- $enforced := dig "parameters" "enforceAccessModes" "" $present }}
{{- $policy := $class.reclaimPolicy | default "Delete" }}
{{- /* A class keeps its lack of the parameter. `paxfs` lacks it only if somebody has removed the default. */}}
{{- $enforce := ternary "" "true" (or (eq $name "paxfs") (and (not (empty $present)) (empty $enforced))) }}
{{- $given := dig "enforceAccessModes" nil ($class.parameters | default dict) }}
{{- $enforce = ternary $enforce (toString $given) (kindIs "invalid" $given) }}
{{- if and $present (or (ne $present.reclaimPolicy $policy) (ne $enforced $enforce)) }}
{{- fail (printf "Kubernetes cannot change the class %s from reclaimPolicy %s and enforceAccessModes %q to %s and %q. Run `kubectl delete storageclass %s`, and upgrade again. Its volumes stay, and keep their settings" $name $present.reclaimPolicy $enforced $policy $enforce $name) }}
{{- end }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: {{ $name }}{{ with $class.annotations }}, annotations: { {{- range $key, $value := . }}{{ quote $key }}: {{ quote $value }}, {{ end -}} }{{ end }}}
provisioner: paxfs.csi
reclaimPolicy: {{ $policy }}
allowVolumeExpansion: true
{{- with $class.mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
{{- with $enforce }}
parameters: {enforceAccessModes: {{ quote . }}}
{{- end }}
{{- end }}
