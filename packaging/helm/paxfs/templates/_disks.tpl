{{/* A quantity such as 10Gi, in bytes. */}}
{{- define "paxfs.bytes" -}}
{{- $number := regexFind "^[0-9.]+(e[0-9]+)?" . }}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- mulf $number (get $units (trimPrefix $number .)) }}
{{- end }}

{{/*
What the cluster says about the servers' claims:
  needed    the number of servers up to the last one with data. Servers of 0.6.0 do not mark their claims, so an
            unmarked disk counts if its server has a machine, or if no claim has a mark
  classes   the classes of the disks that may have data
  unbound   the names of the claims without a disk
*/}}
{{- define "paxfs.claims" -}}
{{- $found := dict "needed" 0 "classes" list "unbound" list }}
{{- $disks := 0 }}
{{- $anyMark := false }}
{{- range (lookup "v1" "PersistentVolumeClaim" "" "").items }}
{{- if and (regexMatch "^data-store-[0-9]+$" .metadata.name) (not .metadata.deletionTimestamp) }}
{{- $mark := dig "annotations" "paxfs.csi/disk" "" .metadata }}
{{- $count := trimPrefix "data-store-" .metadata.name | atoi | add1 }}
{{- $hasData := and .spec.volumeName (ne $mark "empty") }}
{{- $home := .metadata.namespace }}
{{- if eq $home $.Values.namespace }}
{{- $anyMark = or $anyMark $mark }}
{{- if not .spec.volumeName }}
{{- $_ := set $found "unbound" (append $found.unbound .metadata.name) }}
{{- else if $hasData }}
{{- $disks = max $count $disks }}
{{- if or $mark (lookup "v1" "Pod" $home (trimPrefix "data-" .metadata.name) | dig "spec" "nodeName" "") }}
{{- $_ := set $found "needed" (max $count $found.needed) }}
{{- end }}
{{- $_ := set $found "classes" (append $found.classes (.spec.storageClassName | default "")) }}
{{- end }}
{{- else if and $hasData (or (lookup "v1" "Secret" $home "admin-key") (lookup "v1" "ConfigMap" $home "addresses")) }}
{{- fail (printf "this cluster has a store already: add --set namespace=%s. A store cannot move. If it has no files that you need, uninstall the chart, delete that namespace, and install again" $home) }}
{{- end }}
{{- end }}
{{- end }}
{{- $_ := set $found "needed" (ternary $disks $found.needed (empty $anyMark)) }}
{{- toJson $found }}
{{- end }}

{{/* Refuses a new store while the cluster has traces of an earlier one. The servers check the same. */}}
{{- define "paxfs.checkNewStore" -}}
{{- range (lookup "v1" "PersistentVolume" "" "").items }}
{{- $claim := dig "spec" "claimRef" dict . }}
{{- if eq (dig "spec" "csi" "driver" "" .) "paxfs.csi" }}
{{- fail (printf "the PersistentVolume %s belongs to an earlier store: name that store in store.outside, restore the claims of its disks, or delete its volumes" .metadata.name) }}
{{- else if and (eq .status.phase "Released") (eq (get $claim "namespace") $.Values.namespace) (hasPrefix "data-store-" (get $claim "name")) }}
{{- fail (printf "the PersistentVolume %s is a disk of an earlier store: bind it to a new claim %s, or delete it" .metadata.name $claim.name) }}
{{- end }}
{{- end }}
{{- if dig "data" "key" "" (lookup "v1" "Secret" .Values.namespace "admin-key") }}
{{- fail "the Secret admin-key belongs to a store that has no disks here: name that store in store.outside, restore the claims of its disks, or move the Secrets aside" }}
{{- end }}
{{- end }}

{{/* The class of new disks. It is empty if Kubernetes shall choose. Takes the chart's context, the claims, and the StatefulSet's template. */}}
{{- define "paxfs.diskClass" -}}
{{- $class := "" }}
{{- $newest := "" }}
{{- $own := list }}
{{- $ownIsDefault := false }}
{{- range (lookup "storage.k8s.io/v1" "StorageClass" "" "").items }}
{{- $isDefault := dig "annotations" "storageclass.kubernetes.io/is-default-class" "" .metadata | eq "true" }}
{{- if eq .provisioner "paxfs.csi" }}
{{- $own = append $own .metadata.name }}
{{- $ownIsDefault = or $ownIsDefault (and $isDefault (not $.template)) }}
{{- else if and $isDefault (gt .metadata.creationTimestamp $newest) }}
{{- $class = .metadata.name }}
{{- $newest = .metadata.creationTimestamp }}
{{- end }}
{{- end }}
{{- range $name, $_ := .top.Values.classes }}
{{- $own = append $own $name }}
{{- $ownIsDefault = dig "annotations" "storageclass.kubernetes.io/is-default-class" "" (. | default dict) | toString | eq "true" | or $ownIsDefault }}
{{- end }}
{{- $present := get .template "storageClassName" }}
{{- if .top.Values.store.storageClass }}
{{- $class = .top.Values.store.storageClass }}
{{- else if and .template (or (not $present) (has $present .claims.classes)) }}
{{- $class = $present }}
{{- else if .claims.classes }}
{{- $class = first .claims.classes }}
{{- end }}
{{- if or (has $class $own) (and $ownIsDefault (not $class)) }}
{{- fail "the servers cannot keep their disks in their own store: name another class in store.storageClass" }}
{{- end }}
{{- $class }}
{{- end }}
