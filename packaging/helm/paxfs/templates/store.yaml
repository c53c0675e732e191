{{- $namespace := .Values.namespace }}
{{- $store := .Values.store }}
{{- $disks := 0 }}
{{- range (lookup "v1" "PersistentVolumeClaim" "" "").items }}
{{- if and (regexMatch "^data-store-[0-9]+$" .metadata.name) (not .metadata.deletionTimestamp) }}
{{- if eq .metadata.namespace $namespace }}
{{- $disks = trimPrefix "data-store-" .metadata.name | atoi | add1 | max $disks }}
{{- else if or (lookup "v1" "Secret" .metadata.namespace "admin-key") (lookup "v1" "ConfigMap" .metadata.namespace "addresses") }}
{{- fail (printf "this cluster has a store already: add --set namespace=%s" .metadata.namespace) }}
{{- end }}
{{- end }}
{{- end }}
{{- if $store.outside }}
{{- if $disks }}
{{- fail (printf "the namespace %s has the disks of a store: omit store.outside, or choose another namespace" $namespace) }}
{{- end }}
{{- else }}
{{- if not $disks }}
{{- range (lookup "v1" "PersistentVolume" "" "").items }}
{{- $claim := dig "spec" "claimRef" dict . }}
{{- if eq (dig "spec" "csi" "driver" "" .) "paxfs.csi" }}
{{- fail (printf "the PersistentVolume %s belongs to an earlier store: name that store in store.outside, restore the claims of its disks, or delete its volumes" .metadata.name) }}
{{- else if and (eq .status.phase "Released") (eq (get $claim "namespace") $namespace) (hasPrefix "data-store-" (get $claim "name")) }}
{{- fail (printf "the PersistentVolume %s is a disk of an earlier store: bind it to a new claim %s, or delete it" .metadata.name $claim.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $servers := $store.servers | int | default (max 3 $disks) | int }}
{{- if lt $servers 3 }}
{{- fail "store.servers must be at least 3" }}
{{- else if lt $servers (int $disks) }}
{{- fail (printf "store-%d still has its disk: first drain that server, and delete its claim (kubernetes.md, \"Remove a server\")" (sub $disks 1)) }}
{{- end }}
{{- range $name, $class := .Values.classes }}
{{- $isDefault := dig "annotations" "storageclass.kubernetes.io/is-default-class" "" $class | toString | eq "true" }}
{{- if or (eq $name $store.storageClass) (and $isDefault (not $store.storageClass)) }}
{{- fail "the servers cannot keep their disks in their own store: name another class in store.storageClass" }}
{{- end }}
{{- end }}
{{- range list "admin-key" "mount-key" }}
# The servers fill it in.
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  namespace: {{ $namespace }}
  annotations: {helm.sh/resource-policy: keep}
---
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: store, namespace: {{ $namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: store, namespace: {{ $namespace }}}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [admin-key, mount-key], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: store, namespace: {{ $namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: store}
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
    metadata: {labels: {app: store}}
    spec:
      {{- if not $store.shareMachines }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: store}}}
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
        {{- with $store.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
{{- end }}
