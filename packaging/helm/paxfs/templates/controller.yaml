apiVersion: v1
kind: ServiceAccount
metadata: {name: controller, namespace: {{ .Values.namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: paxfs-controller}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: paxfs-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: paxfs-controller}
subjects: [{kind: ServiceAccount, name: controller, namespace: {{ .Values.namespace }}}]
---
# The controller notes here where the store's servers are. It stays as long as the keys.
apiVersion: v1
kind: ConfigMap
metadata:
  name: addresses
  namespace: {{ .Values.namespace }}
  annotations: {{ include "paxfs.keep" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: controller, namespace: {{ .Values.namespace }}}
rules: [{apiGroups: [""], resources: [configmaps], resourceNames: [addresses], verbs: [patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: controller, namespace: {{ .Values.namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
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
          command:
            - paxfs-csi
            - controller
            - --prefix=/kubernetes
            - --config-map={{ .Values.namespace }}/addresses
            - --shared-addresses=/addresses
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
            - {name: addresses, mountPath: /addresses, readOnly: true}
            - {name: key, mountPath: /secret, readOnly: true}
      volumes:
        - {name: addresses, configMap: {name: addresses, optional: true}}
        - {name: key, secret: {secretName: admin-key, items: [{key: key, path: key}], defaultMode: 0400}}
