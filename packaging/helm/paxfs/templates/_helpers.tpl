{{- define "paxfs.image" -}}
{{ required "name the image of `make image` with --set image=..." .Values.image | quote }}
{{- end }}

{{/* The annotations of an object that neither Helm nor Argo CD may delete. */}}
{{- define "paxfs.keep" -}}
{helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false"}
{{- end }}

{{/* The environment by which the driver finds the store. */}}
{{- define "paxfs.storeEnv" -}}
- {name: PAXFS_KEY_FILE, value: /secret/key}
{{- with .Values.store.outside }}
- {name: PAXFS_ENDPOINTS, value: {{ join "," . | quote }}}
{{- end }}
{{- end }}
