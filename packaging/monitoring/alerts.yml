# Alerts for Prometheus. They assume one job for each store, which scrapes all of its nodes.
groups:
  - name: paxfs
    rules:
      - alert: PaxfsNoMajority
        expr: |
          count by (job) (
            max by (job, group) (paxfs_group_members) unless on (job, group) paxfs_group_leader_known == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} have no leader, so calls on their files wait"
          description: >-
            Run `paxfs nodes`, and start the nodes that are down. If their disks are lost, run `paxfs rescue`.
            See docs/recover/troubleshooting.md#lost-majority

      - alert: PaxfsCopiesMissing
        expr: count by (job) (paxfs_group_members_up < paxfs_group_members)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} lack a copy; with 2 of 3, the next failure stops them"
          description: >-
            Run `paxfs nodes`, and start the node that is down. If its disk is lost, run `paxfs nodes replace`.
            See docs/recover/troubleshooting.md#lost-majority

      - alert: PaxfsProcessDown
        expr: up == 0 and on (job, instance) last_over_time(paxfs_build_info[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: >-
            Run `paxfs health`. Read the log of the node or mount, and start it again.
            See docs/recover/troubleshooting.md#stuck

      - alert: PaxfsDiskFullInADay
        expr: predict_linear(paxfs_disk_free_bytes[3h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: >-
            Run `paxfs top` to find the writer. Delete files, enlarge the disk, or add a node.
            See docs/recover/full-disk.md

      - alert: PaxfsDiskNearlyFull
        expr: |
          paxfs_disk_free_bytes < 64 * 1024 * 1024 * 1024
          and paxfs_disk_free_bytes < 0.15 * paxfs_disk_size_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B free"
          description: >-
            Run `paxfs health`: it names the snapshots that may go. Delete files, enlarge the disk, or add nodes.
            See docs/recover/full-disk.md

      - alert: PaxfsDiskFull
        expr: |
          (paxfs_disk_writable_bytes < 8 * 1024 * 1024 or paxfs_disk_free_bytes < 256 * 1024 * 1024)
          unless paxfs_disk_exhausted == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B left"
          description: >-
            Run `paxfs health`: it names the snapshots that hold space. Delete files or enlarge the disk now.
            See docs/recover/full-disk.md

      - alert: PaxfsDiskExhausted
        expr: paxfs_disk_exhausted == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} counts as down, because its disk is full"
          description: >-
            Run `paxfs health`. Free space on that disk outside the store, or enlarge the disk.
            See docs/recover/full-disk.md

      - alert: PaxfsDataDiskShort
        expr: paxfs_data_disk_short == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The --data disk of {{ $labels.instance }} limits what its --blocks disk takes"
          description: >-
            Run `paxfs health`. Delete small files, or enlarge the --data disk.
            See docs/deploy/hard-disks.md#when-a-disk-fails

      - alert: PaxfsBlocksDiskStalls
        expr: paxfs_blocks_disk_stall_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has waited {{ $value | humanizeDuration }} for its --blocks disk"
          description: >-
            Check the kernel's log. If the disk fails, stop the node, and run `paxfs nodes replace`.
            See docs/deploy/hard-disks.md#when-a-disk-fails

      - alert: PaxfsSyncSlow
        expr: |
          histogram_quantile(0.99, rate(paxfs_log_sync_seconds_bucket[5m])) > 0.25
            or paxfs_log_stall_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value | humanizeDuration }} to sync its log"
          description: >-
            Check the kernel's log, and look for other users of the disk. If the disk fails, run `paxfs nodes drain`.
            See docs/recover/troubleshooting.md#one-bad-disk

      - alert: PaxfsChecksumFailures
        expr: increase(paxfs_checksum_failures_total{part=~"log|engine"}[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has read damaged data from its {{ $labels.part }}"
          description: >-
            The node repairs its engine by itself. Read its log. If the disk fails, run `paxfs nodes drain`.
            See docs/recover/troubleshooting.md#one-bad-disk

      - alert: PaxfsRepairStuck
        expr: paxfs_replicas_damaged > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has had a damaged copy for 30 minutes"
          description: >-
            Run `paxfs nodes`: it says what the repair waits for.
            See docs/recover/damaged-data.md#repair-of-damaged-copies

      - alert: PaxfsScrubFinding
        expr: max by (job) (paxfs_group_scrub_damaged) > 0 or sum by (job) (increase(paxfs_scrub_findings_total[1d])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A scrub has found a damaged copy"
          description: >-
            Run `paxfs scrub --status`: it names the node, and says whether the copy is repaired. Check that node's disk.
            See docs/recover/damaged-data.md#scrubbing

      - alert: PaxfsScrubOverdue
        expr: >-
          max by (job) (paxfs_group_scrub_age_seconds)
            > 2 * max by (job) (paxfs_scrub_interval_seconds > 0)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No scrub has checked all copies for {{ $value | humanizeDuration }}"
          description: >-
            Start all nodes, and run `paxfs scrub --wait`. If scrubs take too long, raise the nodes' --scrub-rate.
            See docs/recover/damaged-data.md#scrubbing

      - alert: PaxfsSnapshotScheduleFailing
        expr: max by (job) (max_over_time(paxfs_store_snapshots_failing[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has failed to take a scheduled snapshot"
          description: >-
            Run `paxfs snapshot ls` to see why, and `paxfs health` to find the group that does not serve.
            See docs/recover/troubleshooting.md#failed-schedule

      - alert: PaxfsVolumeNearQuota
        expr: |
          max by (job, volume) (paxfs_volume_used_bytes / paxfs_volume_quota_bytes) >= 0.9
            or max by (job, volume) (paxfs_volume_used_inodes / paxfs_volume_quota_inodes) >= 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} of {{ $labels.job }} has used {{ $value | humanizePercentage }} of its quota"
          description: >-
            Run `paxfs volume ls` to see its path. Delete files there, or raise the quota with `paxfs volume set`.
            See docs/use/volumes.md#when-a-volume-is-full

      - alert: PaxfsSnapshotBroken
        expr: max by (job) (paxfs_store_snapshots{state="broken"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "A rescue has broken {{ $value }} snapshots of {{ $labels.job }}"
          description: >-
            Run `paxfs snapshot ls`, delete the broken ones with `paxfs snapshot rm`, and take a new one.
            See docs/recover/troubleshooting.md#broken-snapshot

      - alert: PaxfsBackupOld
        expr: min by (job) (last_over_time(paxfs_store_backup_age_seconds[2m])) > 2 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: >-
            Run `paxfs backup`, and read the log of the job that should have run it.
            See docs/operate/backups.md

      - alert: PaxfsMirrorLagging
        expr: >-
          min by (job, standby) (last_over_time(paxfs_mirror_lag_seconds[2m]))
            >= 5 * (max by (job, standby) (last_over_time(paxfs_mirror_interval_seconds[2m])) > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: standby {{ $labels.standby }} is {{ $value | humanizeDuration }} behind"
          description: >-
            Run `paxfs mirror` at the standby's site to see the last error, and check that its service runs.
            See docs/operate/second-site.md#watch-the-lag

      - alert: PaxfsClockOff
        expr: max by (job) (abs(paxfs_clock_offset_seconds)) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.job }} differ by {{ $value | humanizeDuration }}, so file times may be wrong"
          description: >-
            Run `paxfs health` to find the node, and repair NTP on its machine.
            See docs/recover/troubleshooting.md#clock

      - alert: PaxfsTransactionsInDoubt
        expr: max by (job, group) (paxfs_transaction_doubt_seconds) > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A transaction has held locks in group {{ $labels.group }} for {{ $value | humanizeDuration }}"
          description: >-
            Run `paxfs status`, and bring back the group that does not serve. `paxfs slow` shows who waits.
            See docs/recover/troubleshooting.md#stuck

      - alert: PaxfsShardMoveStuck
        expr: max by (job) (paxfs_shard_move_stall_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A shard's move in {{ $labels.job }} has made no progress for {{ $value | humanizeDuration }}"
          description: >-
            Run `paxfs shards` to see the move and what it waits for, and bring back the group that does not serve.
            See docs/recover/troubleshooting.md#stuck-move

      - alert: PaxfsVersionMix
        expr: |
          count by (job) (count by (job, version) (
            paxfs_peer_info or (paxfs_build_info and on (job, instance) paxfs_node_info))) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} run {{ $value }} versions of paxfs"
          description: >-
            Run `paxfs upgrade` to list them, and restart the older nodes one by one with the new version.
            See docs/operate/upgrading.md#rolling-upgrade

      - alert: PaxfsLeaderFlapping
        expr: |
          sum by (job) (increase(paxfs_leader_changes_total{reason=~"silent|disconnected|stepped_down"}[15m]))
            > 2 * count by (job) (max by (job, group) (paxfs_group_members))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The groups of {{ $labels.job }} keep losing their leaders"
          description: >-
            Run `paxfs health`. Look for a node that restarts, swaps or loses packets, and drain it.
            See docs/recover/troubleshooting.md#flapping-leader

      - alert: PaxfsLagging
        expr: |
          max by (job, peer) (paxfs_group_member_lag_entries and on (job, instance, peer) paxfs_peer_up == 1) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} of {{ $labels.job }} is {{ $value }} log entries behind"
          description: >-
            Run `paxfs status` to see why. Check the node's disk and network.
            See docs/recover/troubleshooting.md#lagging

      - alert: PaxfsCallsSlow
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(paxfs_fs_call_seconds_bucket{call!="setlkw"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "File system calls on {{ $labels.instance }} take up to {{ $value | humanizeDuration }}"
          description: >-
            Run `paxfs slow` to see where they wait, and `paxfs top` to see who causes the load.
            See docs/recover/troubleshooting.md#slow

      - alert: PaxfsChangesLost
        expr: max by (job) (paxfs_mounts_with_lost_changes) > 0
        labels: {severity: critical}
        annotations:
          summary: "A mount of {{ $labels.job }} has dropped changes that programs had made"
          description: >-
            Run `paxfs health` and `paxfs clients` to find the mount. Its log names the files.
            See docs/recover/troubleshooting.md#lost-changes

      - alert: PaxfsSessionLost
        expr: increase(paxfs_client_sessions_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The mount {{ $labels.instance }} has lost its session, and its locks with it"
          description: >-
            Read the mount's log, and restart the programs that held locks. Run `paxfs clients` to see silent mounts.
            See docs/recover/troubleshooting.md#one-bad-mount
