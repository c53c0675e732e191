{{- $namespace := .Values.namespace }}
{{- $store := .Values.store }}
{{- $claims := include "paxfs.claims" . | fromJson }}
{{- $needed := int $claims.needed }}
{{- if $store.outside }}
{{- if $needed }}
{{- fail (printf "the namespace %s has the disks of a store: omit store.outside, or choose another namespace" $namespace) }}
{{- end }}
{{- else }}
{{- $present := lookup "apps/v1" "StatefulSet" $namespace "store" }}
{{- $template := (dig "spec" "volumeClaimTemplates" (list dict) $present | first).spec | default dict }}
{{- if not (or $claims.classes $present) }}
{{- include "paxfs.checkNewStore" . }}
{{- end }}
{{- $servers := $store.servers | int | default (max 3 $needed) | int }}
{{- if lt $servers 3 }}
{{- fail "store.servers must be at least 3" }}
{{- else if lt $servers $needed }}
{{- fail (printf "store-%d still has its disk: first drain that server, and delete its claim (kubernetes.md, \"Remove a server\")" (sub $needed 1)) }}
{{- end }}
{{- $class := include "paxfs.diskClass" (dict "top" . "claims" $claims "template" $template) }}
{{- with $template }}
{{- $size := .resources.requests.storage }}
{{- if or (ne $class (get . "storageClassName")) (ne (include "paxfs.bytes" $size) (include "paxfs.bytes" $store.size)) }}
{{- $steps := printf "`kubectl -n %s delete statefulset store --cascade=orphan`, which keeps servers and disks" $namespace }}
{{- with $claims.unbound }}
{{- $steps = printf "%s. Delete the claims that have no disk with `kubectl -n %s delete pvc %s`" $steps $namespace (join " " .) }}
{{- end }}
{{- fail (printf "Kubernetes cannot change a StatefulSet's disks from %s of the class %q to %s of the class %q. Run %s. Then upgrade again. Only new disks get the new values" $size (get . "storageClassName") $store.size $class $steps) }}
{{- end }}
{{- end }}
{{- range list "admin-key" "mount-key" }}
{{- /* A forced upgrade would empty an existing Secret, so Helm lets go of it. */}}
{{- if not (lookup "v1" "Secret" $namespace .) }}
# The servers fill it in.
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  namespace: {{ $namespace }}
  annotations: {{ include "paxfs.keep" . }}
---
{{- end }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: store, namespace: {{ $namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: store, namespace: {{ $namespace }}}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [admin-key, mount-key], verbs: [get, create, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [store], verbs: [get]}
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [{{ range until $servers }}data-store-{{ . }}, {{ end }}]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: store, namespace: {{ $namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: store}
subjects: [{kind: ServiceAccount, name: store, namespace: {{ $namespace }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: paxfs-store}
rules: [{apiGroups: [""], resources: [persistentvolumes], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: paxfs-store}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: paxfs-store}
subjects: [{kind: ServiceAccount, name: store, namespace: {{ $namespace }}}]
---
# The list is not in the pods' template, so that a new server restarts no other.
apiVersion: v1
kind: ConfigMap
metadata: {name: store, namespace: {{ $namespace }}}
data:
  PAXFS_SERVERS:{{ range until $servers }} store-{{ . }}{{ end }}
---
apiVersion: v1
kind: Service
metadata: {name: store, namespace: {{ $namespace }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a server gets ready only with the others
  selector: {app: store}
  ports: [{name: store, port: 7400}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: store, namespace: {{ $namespace }}}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: store}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store, namespace: {{ $namespace }}}
spec:
  replicas: {{ $servers }}
  serviceName: store
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store{{ if $store.shareMachines }}, paxfs.csi/shares-machine: "true"{{ end }}}}
    spec:
      {{- if not $store.shareMachines }}
      # A running pod's rule also binds new pods, so it must spare those that come with shareMachines.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: store}
                matchExpressions: [{key: paxfs.csi/shares-machine, operator: DoesNotExist}]
      {{- end }}
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson $store.nodeSelector }}
      serviceAccountName: store
      tolerations: {{ toJson $store.tolerations }}
      containers:
        # Add no liveness probe: a server that waits for the others, or repairs its disk, must go on.
        - name: store
          image: {{ include "paxfs.image" . }}
          command: [paxfs-store, run]
          args: {{ toJson $store.options }}
          envFrom: [{configMapRef: {name: store}}]
          env:
            - {name: PAXFS_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: PAXFS_MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PAXFS_ENDPOINTS, value: "store.{{ $namespace }}.svc:7400"}
            - {name: PAXFS_KEY_FILE, value: /data/node/key}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PAXFS_CLAIM, value: data-$(POD)}
          readinessProbe:
            exec: {command: [paxfs-store, ready]}
            periodSeconds: 10
            failureThreshold: 2
            timeoutSeconds: 15
          resources: {{ toJson $store.resources }}
          # It runs as root, who owns a new disk. An fsGroup would open the key file to that group.
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $store.size }}}}
        {{- with $class }}
        storageClassName: {{ . }}
        {{- end }}
{{- end }}
