{{- $found := lookup "v1" "Namespace" "" .Values.namespace }}
{{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" $found }}
{{- if and (ne .Values.namespace .Release.Namespace) (or (not $found) (eq $owner .Release.Name)) }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ .Values.namespace }}
  labels: {pod-security.kubernetes.io/enforce: privileged}
  annotations: {{ include "paxfs.keep" . }} # it holds the disks and the keys
---
{{- end }}
# GKE admits critical pods only to a namespace that has a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata: {name: critical-pods, namespace: {{ .Values.namespace }}}
spec:
  hard: {pods: 1G}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical]}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: paxfs.csi}
spec:
  attachRequired: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
