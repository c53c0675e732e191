apiVersion: v1
kind: ServiceAccount
metadata: {name: controller, namespace: {{ .Values.namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: paxfs-controller}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [list, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: paxfs-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: paxfs-controller}
subjects: [{kind: ServiceAccount, name: controller, namespace: {{ .Values.namespace }}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller, namespace: {{ .Values.namespace }}}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector: {matchLabels: {app: controller}}
  template:
    metadata: {labels: {app: controller}}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      nodeSelector: {{ toJson .Values.controller.nodeSelector }}
      serviceAccountName: controller
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          labelSelector: {matchLabels: {app: controller}}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: controller
          image: {{ include "paxfs.image" . }}
          command: [paxfs-csi, controller, --prefix, /kubernetes]
          env:
            {{- include "paxfs.storeEnv" . | nindent 12 }}
          resources: {{ toJson .Values.controller.resources }}
          # It runs as root, because a key file must belong to its reader.
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: key, mountPath: /secret, readOnly: true}
      volumes:
        - {name: key, secret: {secretName: admin-key, items: [{key: key, path: key}], defaultMode: 0400}}
