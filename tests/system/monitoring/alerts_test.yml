# For `promtool test rules`: each alert rests, fires alone, and rests again. A value lasts one minute.
rule_files: [../../../packaging/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: 'paxfs_group_members{job="a",instance="n1",group="1"}'
        values: 3x30
      - series: 'paxfs_group_leader_known{job="a",instance="n1",group="1"}'
        values: 1x3 0 1x4 0x9 1x10
      - series: 'paxfs_group_leader_known{job="a",instance="n2",group="1"}'
        values: 0x30
      - series: 'paxfs_group_leader_known{job="b",instance="n1",group="1"}'
        values: 1x30
    promql_expr_test:
      - {eval_time: 4m, exp_samples: [], expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})' }
      - {eval_time: 12m, exp_samples: [{labels: '{alertname="PaxfsNoMajority"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_group_members{job="a",instance="n1",group="1"}'
        values: 3x30
      - series: 'paxfs_group_leader_known{job="a",instance="n1",group="1"}'
        values: 1x50
      - series: 'paxfs_group_members_up{job="a",instance="n1",group="1"}'
        values: 3x9 2x9 3x10
    promql_expr_test:
      - {eval_time: 13m, exp_samples: [], expr: *firing }
      - {eval_time: 16m, exp_samples: [{labels: '{alertname="PaxfsCopiesMissing"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_build_info{job="a",instance="n1",version="1"}'
        values: 1x9 stale
      - series: 'up{job="a",instance="n1"}'
        values: 1x9 0x9 1x10
      - series: 'up{job="other",instance="x"}'
        values: 0x30
    promql_expr_test:
      - {eval_time: 11m, exp_samples: [], expr: *firing }
      - {eval_time: 19m, exp_samples: [{labels: '{alertname="PaxfsProcessDown"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_disk_free_bytes{job="a",instance="n1"}'
        values: 1e11-1e7x199 9.8e10-1e8x239 7.4e10x200
    promql_expr_test:
      - {eval_time: 199m, exp_samples: [], expr: *firing }
      - {eval_time: 430m, exp_samples: [{labels: '{alertname="PaxfsDiskFullInADay"}', value: 1}], expr: *firing }
      - {eval_time: 630m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_disk_free_bytes{job="a",instance="n1"}'
        values: 3e8x9 2e8x9 3e8x10
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 12m, exp_samples: [{labels: '{alertname="PaxfsDiskFull"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_disk_writable_bytes{job="a",instance="n1"}'
        values: 9e6x9 8e6x4 0x4 9e6x10
      - series: 'paxfs_disk_exhausted{job="a",instance="n1"}'
        values: 0x14 1x4 0x10
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 12m, exp_samples: [{labels: '{alertname="PaxfsDiskFull"}', value: 1}], expr: *firing }
      - {eval_time: 17m, exp_samples: [{labels: '{alertname="PaxfsDiskExhausted"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_disk_size_bytes{job="a",instance="n1"}'
        values: 1e11x60
      - series: 'paxfs_disk_free_bytes{job="a",instance="n1"}'
        values: 1.501e10x19 1.499e10x19 1.501e10x20
      - series: 'paxfs_disk_size_bytes{job="a",instance="n2"}'
        values: 1e12x60
      - series: 'paxfs_disk_free_bytes{job="a",instance="n2"}'
        values: 7e10x60
    promql_expr_test:
      - {eval_time: 19m, exp_samples: [], expr: *firing }
      - {eval_time: 32m, exp_samples: [{labels: '{alertname="PaxfsDiskNearlyFull"}', value: 1}], expr: *firing }
      - {eval_time: 41m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_log_sync_seconds_bucket{job="a",instance="n1",le="0.25"}'
        values: 0+100x9 990+90x9 1900+100x10
      - series: 'paxfs_log_sync_seconds_bucket{job="a",instance="n1",le="1.0"}'
        values: 0+100x30
      - series: 'paxfs_log_sync_seconds_bucket{job="a",instance="n1",le="+Inf"}'
        values: 0+100x30
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 18m, exp_samples: [{labels: '{alertname="PaxfsSyncSlow"}', value: 1}], expr: *firing }
      - {eval_time: 28m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_blocks_disk_stall_seconds{job="a",instance="n1"}'
        values: 4x9 30+60x9 0x30
      - series: 'paxfs_data_disk_short{job="a",instance="n1"}'
        values: 0x19 1x14 0x15
    promql_expr_test:
      - {eval_time: 13m, exp_samples: [], expr: *firing }
      - {eval_time: 16m, exp_samples: [{labels: '{alertname="PaxfsBlocksDiskStalls"}', value: 1}], expr: *firing }
      - {eval_time: 32m, exp_samples: [{labels: '{alertname="PaxfsDataDiskShort"}', value: 1}], expr: *firing }
      - {eval_time: 36m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_log_stall_seconds{job="a",instance="n1"}'
        values: 0.01x9 30+60x9 0x10
    promql_expr_test:
      - {eval_time: 13m, exp_samples: [], expr: *firing }
      - {eval_time: 16m, exp_samples: [{labels: '{alertname="PaxfsSyncSlow"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_checksum_failures_total{job="a",instance="n1",part="engine"}'
        values: 0x9 1x70
      - series: 'paxfs_checksum_failures_total{job="a",instance="n1",part="network"}'
        values: 0+1x80
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 11m, exp_samples: [{labels: '{alertname="PaxfsChecksumFailures"}', value: 1}], expr: *firing }
      - {eval_time: 75m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_replicas_damaged{job="a",instance="n1"}'
        values: 1x39 0x10
    promql_expr_test:
      - {eval_time: 29m, exp_samples: [], expr: *firing }
      - {eval_time: 31m, exp_samples: [{labels: '{alertname="PaxfsRepairStuck"}', value: 1}], expr: *firing }
      - {eval_time: 45m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_group_scrub_damaged{job="a",instance="n1",group="1"}'
        values: 0x9 1x9 0x1500
      - series: 'paxfs_scrub_findings_total{job="a",instance="n1"}'
        values: 0x29 1x1480
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 11m, exp_samples: [{labels: '{alertname="PaxfsScrubFinding"}', value: 1}], expr: *firing }
      - {eval_time: 25m, exp_samples: [], expr: *firing }
      - {eval_time: 31m, exp_samples: [{labels: '{alertname="PaxfsScrubFinding"}', value: 1}], expr: *firing }
      - {eval_time: 1475m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_group_scrub_age_seconds{job="a",instance="n1",group="1"}'
        values: 1000x9 1300x69 0x10
      - series: 'paxfs_scrub_interval_seconds{job="a",instance="n1"}'
        values: 600x90
      - series: 'paxfs_group_scrub_age_seconds{job="b",instance="n1",group="1"}'
        values: 9999x90
      - series: 'paxfs_scrub_interval_seconds{job="b",instance="n1"}'
        values: 0x90
    promql_expr_test:
      - {eval_time: 65m, exp_samples: [], expr: *firing }
      - {eval_time: 75m, exp_samples: [{labels: '{alertname="PaxfsScrubOverdue"}', value: 1}], expr: *firing }
      - {eval_time: 85m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_clock_offset_seconds{job="a",instance="n1",peer="2"}'
        values: 0.5x9 -2x9 0x10
    promql_expr_test:
      - {eval_time: 13m, exp_samples: [], expr: *firing }
      - {eval_time: 16m, exp_samples: [{labels: '{alertname="PaxfsClockOff"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_shard_move_stall_seconds{job="a",instance="n1"}'
        values: 20x9 70+60x9 0x10
    promql_expr_test:
      - {eval_time: 11m, exp_samples: [], expr: *firing }
      - {eval_time: 13m, exp_samples: [{labels: '{alertname="PaxfsShardMoveStuck"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_transaction_doubt_seconds{job="a",instance="n1",group="1"}'
        values: 0.1x9 20+60x9 0x10
    promql_expr_test:
      - {eval_time: 11m, exp_samples: [], expr: *firing }
      - {eval_time: 13m, exp_samples: [{labels: '{alertname="PaxfsTransactionsInDoubt"}', value: 1}], expr: *firing }
      - {eval_time: 21m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_node_info{job="a",instance="n1"}'
        values: 1x90
      - series: 'paxfs_build_info{job="a",instance="n1",version="2"}'
        values: 1x90
      - series: 'paxfs_build_info{job="a",instance="mount",version="1"}'
        values: 1x90
      - series: 'paxfs_peer_info{job="a",instance="n1",peer="2",version="0.7.0"}'
        values: 1x70 stale
      - series: 'paxfs_peer_info{job="a",instance="n1",peer="3",version="2"}'
        values: 1x90
    promql_expr_test:
      - {eval_time: 50m, exp_samples: [], expr: *firing }
      - {eval_time: 65m, exp_samples: [{labels: '{alertname="PaxfsVersionMix"}', value: 1}], expr: *firing }
      - {eval_time: 75m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_group_members{job="a",instance="n1",group="1"}'
        values: 3x50
      - series: 'paxfs_group_leader_known{job="a",instance="n1",group="1"}'
        values: 1x50
      - series: 'paxfs_leader_changes_total{job="a",instance="n1",reason="silent"}'
        values: 0 1x8 2+1x9 11x30
      - series: 'paxfs_leader_changes_total{job="a",instance="n1",reason="handed_over"}'
        values: 0+5x50
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 19m, exp_samples: [{labels: '{alertname="PaxfsLeaderFlapping"}', value: 1}], expr: *firing }
      - {eval_time: 40m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_group_member_lag_entries{job="a",instance="n1",group="1",peer="2"}'
        values: 5000x29 3x10
      - series: 'paxfs_peer_up{job="a",instance="n1",peer="2"}'
        values: 0x14 1x25
    promql_expr_test:
      - {eval_time: 14m, exp_samples: [], expr: *firing }
      - {eval_time: 27m, exp_samples: [{labels: '{alertname="PaxfsLagging"}', value: 1}], expr: *firing }
      - {eval_time: 31m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_fs_call_seconds_bucket{job="a",instance="n1",call="write",le="1.0"}'
        values: 0+100x14 1490+90x14 2850+100x10
      - series: 'paxfs_fs_call_seconds_bucket{job="a",instance="n1",call="write",le="10.0"}'
        values: 0+100x40
      - series: 'paxfs_fs_call_seconds_bucket{job="a",instance="n1",call="write",le="+Inf"}'
        values: 0+100x40
      - series: 'paxfs_fs_call_seconds_bucket{job="a",instance="n1",call="setlkw",le="1.0"}'
        values: 0x40
      - series: 'paxfs_fs_call_seconds_bucket{job="a",instance="n1",call="setlkw",le="10.0"}'
        values: 0+50x40
      - series: 'paxfs_fs_call_seconds_bucket{job="a",instance="n1",call="setlkw",le="+Inf"}'
        values: 0+50x40
    promql_expr_test:
      - {eval_time: 14m, exp_samples: [], expr: *firing }
      - {eval_time: 28m, exp_samples: [{labels: '{alertname="PaxfsCallsSlow"}', value: 1}], expr: *firing }
      - {eval_time: 38m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series: # meta's leader changes while the schedule fails
      - series: 'paxfs_store_snapshots_failing{job="a",instance="n1"}'
        values: 0x4 1 0x3 1x2 stale
      - series: 'paxfs_store_snapshots_failing{job="a",instance="n2"}'
        values: _x13 1x6 0x10
    promql_expr_test:
      - {eval_time: 5m, exp_samples: [], expr: *firing }
      - {eval_time: 16m, exp_samples: [{labels: '{alertname="PaxfsSnapshotScheduleFailing"}', value: 1}], expr: *firing }
      - {eval_time: 23m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_store_snapshots{job="a",instance="n1",state="ready"}'
        values: 3x20
      - series: 'paxfs_store_snapshots{job="a",instance="n1",state="broken"}'
        values: 0x4 2x4 0x10
    promql_expr_test:
      - {eval_time: 4m, exp_samples: [], expr: *firing }
      - {eval_time: 6m, exp_samples: [{labels: '{alertname="PaxfsSnapshotBroken"}', value: 1}], expr: *firing }
      - {eval_time: 11m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_mirror_lag_seconds{job="a",instance="n1",standby="service"}'
        values: 10+60x8 10x5
      - series: 'paxfs_mirror_interval_seconds{job="a",instance="n1",standby="service"}'
        values: 60x14
      - series: 'paxfs_mirror_lag_seconds{job="a",instance="n1",standby="by hand"}'
        values: 9000x14
      - series: 'paxfs_mirror_interval_seconds{job="a",instance="n1",standby="by hand"}'
        values: 0x14
    promql_expr_test:
      - {eval_time: 5m, exp_samples: [], expr: *firing }
      - {eval_time: 7m, exp_samples: [{labels: '{alertname="PaxfsMirrorLagging"}', value: 1}], expr: *firing }
      - {eval_time: 10m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_store_backup_age_seconds{job="a",instance="n1"}'
        values: 172560+60x6 stale
      - series: 'paxfs_store_backup_age_seconds{job="a",instance="n2"}'
        values: _x8 173040 30+60x5
    promql_expr_test:
      - {eval_time: 4m, exp_samples: [], expr: *firing }
      - {eval_time: 7m, exp_samples: [{labels: '{alertname="PaxfsBackupOld"}', value: 1}], expr: *firing }
      - {eval_time: 10m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_client_sessions_lost_total{job="a",instance="n1"}'
        values: 0x9 1x20
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 11m, exp_samples: [{labels: '{alertname="PaxfsSessionLost"}', value: 1}], expr: *firing }
      - {eval_time: 28m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_mounts_with_lost_changes{job="a",instance="n1"}'
        values: 0x9 1x14 0x9
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 11m, exp_samples: [{labels: '{alertname="PaxfsChangesLost"}', value: 1}], expr: *firing }
      - {eval_time: 28m, exp_samples: [], expr: *firing }

  - interval: 1m
    input_series:
      - series: 'paxfs_volume_used_bytes{job="a",instance="n1",volume="2048"}'
        values: 89x9 90x9 10x20
      - series: 'paxfs_volume_quota_bytes{job="a",instance="n1",volume="2048"}'
        values: 100x40
      - series: 'paxfs_volume_used_inodes{job="a",instance="n1",volume="2048"}'
        values: 1x29 10x10
      - series: 'paxfs_volume_quota_inodes{job="a",instance="n1",volume="2048"}'
        values: 10x40
    promql_expr_test:
      - {eval_time: 9m, exp_samples: [], expr: *firing }
      - {eval_time: 17m, exp_samples: [{labels: '{alertname="PaxfsVolumeNearQuota"}', value: 1}], expr: *firing }
      - {eval_time: 25m, exp_samples: [], expr: *firing }
      - {eval_time: 37m, exp_samples: [{labels: '{alertname="PaxfsVolumeNearQuota"}', value: 1}], expr: *firing }
