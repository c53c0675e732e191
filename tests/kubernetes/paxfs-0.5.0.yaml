# The paxfs driver. The manual's page kubernetes.md shows how to fill in the image, and to make the two Secrets.
apiVersion: v1
kind: Namespace
metadata:
  name: paxfs
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: paxfs.csi}
spec:
  attachRequired: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: paxfs}
provisioner: paxfs.csi
reclaimPolicy: Delete
allowVolumeExpansion: true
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
      nodeSelector: {kubernetes.io/os: linux}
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
          resources: {requests: {cpu: 10m, memory: 16Mi}}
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
      hostNetwork: true
      hostPID: true # a mount looks up its callers in /proc
      nodeSelector: {kubernetes.io/os: linux}
      priorityClassName: system-node-critical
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
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PAXFS_KEY_FILE, value: /secret/key}
          startupProbe:
            exec: {command: [test, -e, /tmp/ready]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000000 # never kill it
          resources: {requests: {cpu: 100m, memory: 128Mi}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: key, mountPath: /secret, readOnly: true}
            - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
            - {name: state, mountPath: /run/paxfs-csi}
      volumes:
        - {name: key, secret: {secretName: mount-key, defaultMode: 0400}}
        - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
        - {name: state, hostPath: {path: /run/paxfs-csi, type: DirectoryOrCreate}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: controller, namespace: paxfs}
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
subjects: [{kind: ServiceAccount, name: controller, namespace: paxfs}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller, namespace: paxfs}
spec:
  selector: {matchLabels: {app: controller}}
  template:
    metadata: {labels: {app: controller}}
    spec:
      nodeSelector: {kubernetes.io/os: linux}
      serviceAccountName: controller
      containers:
        - name: controller
          image: "@IMAGE@"
          command: [paxfs-csi, controller, --prefix, /kubernetes]
          env:
            - {name: PAXFS_KEY_FILE, value: /secret/key}
          resources: {requests: {cpu: 10m, memory: 64Mi}}
          # It runs as root, because a key file must belong to its reader.
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: key, mountPath: /secret, readOnly: true}
      volumes:
        - {name: key, secret: {secretName: admin-key, defaultMode: 0400}}
