{{- define "paxfs.image" -}}
{{ required "name the image of `make image` with --set image=..." .Values.image | quote }}
{{- end }}

{{/* The environment by which the driver finds the store. */}}
{{- define "paxfs.storeEnv" -}}
- {name: PAXFS_KEY_FILE, value: /secret/key}
{{- with .Values.store.outside }}
- {name: PAXFS_ENDPOINTS, value: {{ join "," . | quote }}}
{{- end }}
{{- end }}
