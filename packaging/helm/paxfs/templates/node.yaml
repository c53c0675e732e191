{{- $selector := .Values.node.nodeSelector | default dict }}
{{- $present := lookup "apps/v1" "DaemonSet" .Values.namespace "node" }}
{{- if dig "status" "numberReady" 0 $present }}
{{- $fits := false }}
{{- range (lookup "v1" "Node" "" "").items }}
{{- $fits = deepEqual .metadata.labels (merge (deepCopy $selector) .metadata.labels) | or $fits }}
{{- end }}
{{- if not $fits }}
{{- fail "no machine has the labels of node.nodeSelector, so this would end all mounts: label the machines first" }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: anchor, namespace: {{ .Values.namespace }}}
spec:
  selector: {matchLabels: {app: anchor}}
  updateStrategy: {type: OnDelete} # it must never restart together with `node`
  template:
    metadata: {labels: {app: anchor}}
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      nodeSelector: {{ toJson .Values.node.nodeSelector }}
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 300
      tolerations: [{operator: Exists}]
      containers:
        - name: anchor
          image: {{ include "paxfs.image" . }}
          command: [paxfs-csi, anchor, --ready-file, /tmp/ready]
          startupProbe:
            exec: {command: [test, -e, /tmp/ready]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000000 # never kill it
          resources: {{ toJson .Values.anchor.resources }}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: kubelet, mountPath: {{ .Values.kubeletDir }}, mountPropagation: HostToContainer}
            - {name: state, mountPath: /run/paxfs-csi}
      volumes:
        - {name: kubelet, hostPath: {path: {{ .Values.kubeletDir }}, type: Directory}}
        - {name: state, hostPath: {path: /run/paxfs-csi, type: DirectoryOrCreate}}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: paxfs-node}
description: An update runs a second pod on each machine. On a full machine it waits, and evicts nobody.
value: 1000000000
preemptionPolicy: Never
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: node, namespace: {{ .Values.namespace }}}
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
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      nodeSelector: {{ toJson .Values.node.nodeSelector }}
      priorityClassName: paxfs-node
      terminationGracePeriodSeconds: 300
      tolerations: [{operator: Exists}]
      containers:
        # Add no memory limit and no liveness probe: a kill loses the file locks of all pods on the node.
        - name: node
          image: {{ include "paxfs.image" . }}
          command:
            - paxfs-csi
            - node
            - --node-id=$(NODE)
            - --socket={{ .Values.kubeletDir }}/plugins_registry/paxfs.csi.sock
            - --ready-file=/tmp/ready
            - --registered-file=/tmp/registered
            - --shared-addresses=/addresses
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- include "paxfs.storeEnv" . | nindent 12 }}
          startupProbe:
            exec: {command: [test, -e, /tmp/ready]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000000 # never kill it
          readinessProbe:
            exec: {command: [test, -e, /tmp/registered]}
            periodSeconds: 5
            timeoutSeconds: 10
          resources: {{ toJson .Values.node.resources }}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: addresses, mountPath: /addresses, readOnly: true}
            - {name: key, mountPath: /secret, readOnly: true}
            - {name: kubelet, mountPath: {{ .Values.kubeletDir }}, mountPropagation: Bidirectional}
            - {name: state, mountPath: /run/paxfs-csi}
      volumes:
        - {name: addresses, configMap: {name: addresses, optional: true}}
        - {name: key, secret: {secretName: mount-key, items: [{key: key, path: key}], defaultMode: 0400}}
        - {name: kubelet, hostPath: {path: {{ .Values.kubeletDir }}, type: Directory}}
        - {name: state, hostPath: {path: /run/paxfs-csi, type: DirectoryOrCreate}}
