apiVersion: v1
kind: ServiceAccount
metadata: {name: updater, namespace: {{ .Values.namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: updater, namespace: {{ .Values.namespace }}}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [apps], resources: [controllerrevisions, daemonsets], verbs: [list]}
  {{- if not .Values.store.outside }}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [store], verbs: [patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: updater, namespace: {{ .Values.namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: updater}
subjects: [{kind: ServiceAccount, name: updater, namespace: {{ .Values.namespace }}}]
---
# It is no part of the controller, which cannot start before the store exists.
apiVersion: apps/v1
kind: Deployment
metadata: {name: updater, namespace: {{ .Values.namespace }}}
spec:
  selector: {matchLabels: {app: updater}}
  strategy: {type: Recreate} # it acts only if the new image starts
  template:
    metadata: {labels: {app: updater}}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      nodeSelector: {{ toJson .Values.controller.nodeSelector }}
      serviceAccountName: updater
      containers:
        - name: updater
          image: {{ include "paxfs.image" . }}
          command: [paxfs-store, update, {{ if .Values.store.outside }}anchors{{ else }}all{{ end }}]
          resources: {{ toJson .Values.controller.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            runAsUser: 65534
            seccompProfile: {type: RuntimeDefault}
          volumeMounts: [{name: tmp, mountPath: /tmp}]
      volumes: [{name: tmp, emptyDir: {}}]
