# The paxfs driver. The manual's page kubernetes.md shows how to fill in the image, and to make the two Secrets.
# `make manifest` generates this file from packaging/helm/paxfs.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: paxfs-node}
description: An update runs a second pod on each machine. On a full machine it waits, and evicts nobody.
value: 1000000000
preemptionPolicy: Never
---
apiVersion: v1
kind: Namespace
metadata:
  name: paxfs
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
# GKE admits critical pods only to a namespace that has a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata: {name: critical-pods, namespace: paxfs}
spec:
  hard: {pods: 1G}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: controller, namespace: paxfs}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: updater, namespace: paxfs}
---
# The controller notes here where the store's servers are. It stays as long as the keys.
apiVersion: v1
kind: ConfigMap
metadata:
  name: addresses
  namespace: paxfs
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: paxfs}
provisioner: paxfs.csi
reclaimPolicy: Delete
allowVolumeExpansion: true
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
subjects: [{kind: ServiceAccount, name: controller, namespace: paxfs}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: controller, namespace: paxfs}
rules: [{apiGroups: [""], resources: [configmaps], resourceNames: [addresses], verbs: [patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: updater, namespace: paxfs}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [apps], resources: [controllerrevisions, daemonsets], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: controller, namespace: paxfs}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
subjects: [{kind: ServiceAccount, name: controller, namespace: paxfs}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: updater, namespace: paxfs}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: updater}
subjects: [{kind: ServiceAccount, name: updater, namespace: paxfs}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: anchor, namespace: paxfs}
spec:
  selector: {matchLabels: {app: anchor}}
  updateStrategy: {type: OnDelete} # it must never restart together with `node`
  template:
    metadata: {labels: {app: anchor}}
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      nodeSelector: {"kubernetes.io/os":"linux"}
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 300
      tolerations: [{operator: Exists}]
      containers:
        - name: anchor
          image: "@IMAGE@"
          command: [paxfs-csi, anchor, --ready-file, /tmp/ready]
          startupProbe:
            exec: {command: [test, -e, /tmp/ready]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000000 # never kill it
          resources: {"requests":{"cpu":"10m","memory":"16Mi"}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: HostToContainer}
            - {name: state, mountPath: /run/paxfs-csi}
      volumes:
        - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
        - {name: state, hostPath: {path: /run/paxfs-csi, type: DirectoryOrCreate}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: node, namespace: paxfs}
spec:
  selector: {matchLabels: {app: node}}
  updateStrategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0} # the new pod takes the mounts from the old one
  template:
    metadata: {labels: {app: node}}
    spec:
      automountServiceAccountToken: false
      dnsPolicy: ClusterFirstWithHostNet
      hostNetwork: true
      hostPID: true # a mount looks up its callers in /proc
      nodeSelector: {"kubernetes.io/os":"linux"}
      priorityClassName: paxfs-node
      terminationGracePeriodSeconds: 300
      tolerations: [{operator: Exists}]
      containers:
        # Add no memory limit and no liveness probe: a kill loses the file locks of all pods on the node.
        - name: node
          image: "@IMAGE@"
          command:
            - paxfs-csi
            - node
            - --node-id=$(NODE)
            - --socket=/var/lib/kubelet/plugins_registry/paxfs.csi.sock
            - --ready-file=/tmp/ready
            - --registered-file=/tmp/registered
            - --shared-addresses=/addresses
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PAXFS_KEY_FILE, value: /secret/key}
          startupProbe:
            exec: {command: [test, -e, /tmp/ready]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000000 # never kill it
          readinessProbe:
            exec: {command: [test, -e, /tmp/registered]}
            periodSeconds: 5
            timeoutSeconds: 10
          resources: {"requests":{"cpu":"100m","memory":"128Mi"}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: addresses, mountPath: /addresses, readOnly: true}
            - {name: key, mountPath: /secret, readOnly: true}
            - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
            - {name: state, mountPath: /run/paxfs-csi}
      volumes:
        - {name: addresses, configMap: {name: addresses, optional: true}}
        - {name: key, secret: {secretName: mount-key, items: [{key: key, path: key}], defaultMode: 0400}}
        - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
        - {name: state, hostPath: {path: /run/paxfs-csi, type: DirectoryOrCreate}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller, namespace: paxfs}
spec:
  replicas: 2
  selector: {matchLabels: {app: controller}}
  template:
    metadata: {labels: {app: controller}}
    spec:
      nodeSelector: {"kubernetes.io/os":"linux"}
      serviceAccountName: controller
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          labelSelector: {matchLabels: {app: controller}}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: controller
          image: "@IMAGE@"
          command:
            - paxfs-csi
            - controller
            - --prefix=/kubernetes
            - --config-map=paxfs/addresses
            - --shared-addresses=/addresses
          env:
            - {name: PAXFS_KEY_FILE, value: /secret/key}
          resources: {"requests":{"cpu":"10m","memory":"64Mi"}}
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
---
# It is no part of the controller, which cannot start before the store exists.
apiVersion: apps/v1
kind: Deployment
metadata: {name: updater, namespace: paxfs}
spec:
  selector: {matchLabels: {app: updater}}
  strategy: {type: Recreate} # it acts only if the new image starts
  template:
    metadata: {labels: {app: updater}}
    spec:
      nodeSelector: {"kubernetes.io/os":"linux"}
      serviceAccountName: updater
      containers:
        - name: updater
          image: "@IMAGE@"
          command: [paxfs-store, update, anchors]
          resources: {"requests":{"cpu":"10m","memory":"64Mi"}}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            runAsUser: 65534
            seccompProfile: {type: RuntimeDefault}
          volumeMounts: [{name: tmp, mountPath: /tmp}]
      volumes: [{name: tmp, emptyDir: {}}]
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: paxfs.csi}
spec:
  attachRequired: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
