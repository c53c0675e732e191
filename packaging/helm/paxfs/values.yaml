# The image of `make image`, in your registry. Required.
image: ""
# Secrets in the namespace below, like [{name: registry}].
imagePullSecrets: []
# All pods run here, wherever Helm keeps the release. The chart creates the namespace if it is missing.
namespace: paxfs
kubeletDir: /var/lib/kubelet

store:
  # The addresses of a store outside the chart, like [10.0.0.1, 10.0.0.2]. The chart then starts no
  # servers, and you make the Secrets admin-key and mount-key.
  outside: []
  # 0 means three, or as many as have disks already.
  servers: 0
  # Each server's disk. An empty class means the cluster's default at the first install.
  storageClass: ""
  size: 10Gi
  # Lets servers share a machine, for trials. The loss of that machine can then lose the store.
  shareMachines: false
  # Further options of `paxfs node`, like [--memory=1G].
  options: []
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: []
  resources: {requests: {cpu: 100m, memory: 512Mi}}

node:
  # The pod `anchor` runs on the same machines.
  nodeSelector: {kubernetes.io/os: linux}
  # Add no memory limit: a kill loses the file locks of all pods on the machine.
  resources: {requests: {cpu: 100m, memory: 128Mi}}

anchor:
  resources: {requests: {cpu: 10m, memory: 16Mi}}

controller:
  replicas: 2
  # The pod `updater` has the same two settings.
  nodeSelector: {kubernetes.io/os: linux}
  resources: {requests: {cpu: 10m, memory: 64Mi}}

# StorageClasses by name. Each may have annotations, mountOptions, parameters and a reclaimPolicy.
# A new class gets the parameter below, unless you set it to "false". With "" it gets none, which acts as "true".
classes:
  paxfs:
    reclaimPolicy: Delete
    # One machine at a time gets a ReadWriteOnce claim, and ReadOnlyMany mounts read-only.
    parameters: {enforceAccessModes: "true"}
    # Pods with `hostUsers: false` need [idmap].
    mountOptions: []
