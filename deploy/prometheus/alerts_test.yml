# Tests of alerts.yml: promtool test rules alerts_test.yml. Each alert is silent at first and fires later.
rule_files:
  - alerts.yml
evaluation_interval: 15s
tests:
  - name: RedoubtNoLeader
    interval: 15s
    input_series:
      - series: 'redoubt_raft_is_leader{job="redoubt", instance="n1"}'
        values: '1 1 0x10'
      - series: 'redoubt_raft_is_leader{job="redoubt", instance="n2"}'
        values: '0x12'
      - series: 'up{job="redoubt", instance="n1"}'
        values: '1x12'
    alert_rule_test:
      - eval_time: 30s
        alertname: RedoubtNoLeader
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt}
            exp_annotations:
              summary: "redoubt has no leader: no writes are possible"
  - name: RedoubtNoLeader, since no node answers
    interval: 15s
    input_series:
      - series: 'redoubt_raft_is_leader{job="redoubt-a", instance="n1"}'
        values: '1 1 stale'
      - series: 'up{job="redoubt-a", instance="n1"}'
        values: '1 1 0x10'
      - series: 'up{job="redoubt-b", instance="n1"}'
        values: '1x12'
    alert_rule_test:
      - eval_time: 30s
        alertname: RedoubtNoLeader
        exp_alerts: []
      - eval_time: 2m
        alertname: RedoubtNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt-a}
            exp_annotations:
              summary: "redoubt-a has no leader: no writes are possible"
  - name: RedoubtNoLeader, since all targets are gone
    interval: 15s
    input_series:
      - series: 'up{job="redoubt", instance="n1"}'
        values: '1 1 stale'
    alert_rule_test:
      - eval_time: 15s
        alertname: RedoubtNoLeader
        exp_alerts: []
      - eval_time: 2m
        alertname: RedoubtNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "redoubt has no leader: no writes are possible"
  - name: RedoubtNodeWithoutLeader
    interval: 15s
    input_series:
      - series: 'redoubt_raft_leaderless_seconds{job="redoubt", instance="n1"}'
        values: '0 0 0 20'
    alert_rule_test:
      - eval_time: 30s
        alertname: RedoubtNodeWithoutLeader
        exp_alerts: []
      - eval_time: 45s
        alertname: RedoubtNodeWithoutLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt, instance: n1}
            exp_annotations:
              summary: "n1 has known no leader for 20s"
  - name: RedoubtNodeDown
    interval: 15s
    input_series:
      - series: 'up{job="redoubt", instance="n1"}'
        values: '1 1 0x20'
      - series: 'up{job="redoubt", instance="n2"}'
        values: '1x22'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtNodeDown
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "n1 does not answer"
  - name: RedoubtNodeWaits
    interval: 15s
    input_series:
      - series: 'redoubt_waiting{job="redoubt", instance="n1"}'
        values: '0 1x12'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtNodeWaits
        exp_alerts: []
      - eval_time: 2m
        alertname: RedoubtNodeWaits
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt, instance: n1}
            exp_annotations:
              summary: "n1 waits to start"
  - name: RedoubtVotersShareMachine
    interval: 15s
    input_series:
      - series: 'redoubt_voter_info{job="redoubt", instance="n1", machine="a"}'
        values: '1x12'
      - series: 'redoubt_voter_info{job="redoubt", instance="n2", machine="b"}'
        values: '1x12'
      - series: 'redoubt_voter_info{job="redoubt", instance="n3", machine="a"}'
        values: '1x12'
      - series: 'redoubt_voter_info{job="redoubt-shard2", instance="n1", machine="b"}'
        values: '1x12'
    alert_rule_test:
      - eval_time: 30s
        alertname: RedoubtVotersShareMachine
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtVotersShareMachine
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1, machine: a}
            exp_annotations:
              summary: "n1 shares the machine a with another voter"
          - exp_labels: {severity: warning, job: redoubt, instance: n3, machine: a}
            exp_annotations:
              summary: "n3 shares the machine a with another voter"
  - name: RedoubtPeerLost
    interval: 15s
    input_series:
      - series: 'redoubt_peer_active{job="redoubt", instance="n1", peer="2"}'
        values: '1 1 0x20'
      - series: 'redoubt_peer_active{job="redoubt", instance="n1", peer="3"}'
        values: '1x22'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtPeerLost
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtPeerLost
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1, peer: "2"}
            exp_annotations:
              summary: "The leader n1 does not hear from node 2"
  - name: RedoubtApplyLag
    interval: 15s
    input_series:
      - series: 'redoubt_raft_apply_lag_entries{job="redoubt", instance="n1"}'
        values: '10000 10000 20000x20'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtApplyLag
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtApplyLag
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "n1 has yet to apply 20000 committed entries"
  - name: RedoubtFollowerLag
    interval: 15s
    input_series:
      - series: 'redoubt_peer_lag_entries{job="redoubt", instance="n1", peer="2"}'
        values: '10 10 20000x20'
    alert_rule_test:
      - eval_time: 2m
        alertname: RedoubtFollowerLag
        exp_alerts: []
      - eval_time: 4m
        alertname: RedoubtFollowerLag
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1, peer: "2"}
            exp_annotations:
              summary: "Node 2 has yet to get 20000 log entries"
  - name: RedoubtCorrupt
    interval: 15s
    input_series:
      - series: 'redoubt_corrupt{job="redoubt", instance="n1"}'
        values: '0 0 1x5'
      - series: 'redoubt_corrupt{job="redoubt", instance="n2"}'
        values: '0x7'
    alert_rule_test:
      - eval_time: 15s
        alertname: RedoubtCorrupt
        exp_alerts: []
      - eval_time: 1m
        alertname: RedoubtCorrupt
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt, instance: n1}
            exp_annotations:
              summary: "The state of n1 is damaged: it serves no data"
  - name: RedoubtNodeHealed
    interval: 1m
    input_series:
      - series: 'redoubt_last_healing_timestamp_seconds{job="redoubt", instance="n1", member="3", cause="lost"}'
        values: '_ _ 100x27 1790x5'
      - series: 'redoubt_last_healing_timestamp_seconds{job="redoubt", instance="n2", member="3", cause="lost"}'
        values: '_ _ 100x27 1790x5'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtNodeHealed
        exp_alerts: []
      - eval_time: 2m
        alertname: RedoubtNodeHealed
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, member: "3", cause: lost}
            exp_annotations:
              summary: "Node 3 of redoubt has healed: its data directory was lost"
      - eval_time: 20m
        alertname: RedoubtNodeHealed
        exp_alerts: []
      - eval_time: 31m
        alertname: RedoubtNodeHealed
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, member: "3", cause: lost}
            exp_annotations:
              summary: "Node 3 of redoubt has healed: its data directory was lost"
  - name: RedoubtHealingStalled
    interval: 1m
    input_series:
      - series: 'redoubt_healing_underway{job="redoubt", instance="n1", member="3"}'
        values: '0x3 1x20'
      - series: 'redoubt_healing_underway{job="redoubt", instance="n1", member="2"}'
        values: '1 1 0x22'
    alert_rule_test:
      - eval_time: 10m
        alertname: RedoubtHealingStalled
        exp_alerts: []
      - eval_time: 20m
        alertname: RedoubtHealingStalled
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, member: "3"}
            exp_annotations:
              summary: "Node 3 of redoubt has not regained its vote: no other node can heal"
  - name: RedoubtHealingLimitReached
    interval: 1m
    input_series:
      - series: 'redoubt_healing_limit_reached{job="redoubt", instance="n1", member="3"}'
        values: '0 0 1 1 0'
      - series: 'redoubt_healing_limit_reached{job="redoubt", instance="n2", member="3"}'
        values: '0 0 1 1 0'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtHealingLimitReached
        exp_alerts: []
      - eval_time: 2m
        alertname: RedoubtHealingLimitReached
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt, member: "3"}
            exp_annotations:
              summary: "Node 3 of redoubt has healed too often, and may not heal again"
      - eval_time: 4m
        alertname: RedoubtHealingLimitReached
        exp_alerts: []
  - name: RedoubtDiskLow
    interval: 15s
    input_series:
      - series: 'redoubt_disk_space_level{job="redoubt", instance="n1"}'
        values: '0x20'
      - series: 'redoubt_disk_free_bytes{job="redoubt", instance="n1"}'
        values: '1000 1000 300x20'
      - series: 'redoubt_disk_reserve_bytes{job="redoubt", instance="n1"}'
        values: '200x22'
    alert_rule_test:
      - eval_time: 30s
        alertname: RedoubtDiskLow
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt, instance: n1}
            exp_annotations:
              summary: "The disk of n1 is nearly full: writes are refused, or soon will be"
  - name: RedoubtClockWrong
    interval: 15s
    input_series:
      - series: 'redoubt_clock_skew_seconds{job="redoubt", instance="n1"}'
        values: '1 1 -3600x20'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtClockWrong
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "The clock of n1 is wrong by 1h 0m 0s"
  - name: RedoubtLogSyncSlow
    interval: 15s
    input_series:
      - series: 'redoubt_raft_log_sync_duration_seconds_bucket{job="redoubt", instance="n1", le="0.125"}'
        values: '0x80'
      - series: 'redoubt_raft_log_sync_duration_seconds_bucket{job="redoubt", instance="n1", le="0.25"}'
        values: '0+10x80'
      - series: 'redoubt_raft_log_sync_duration_seconds_bucket{job="redoubt", instance="n1", le="+Inf"}'
        values: '0+10x80'
    alert_rule_test:
      - eval_time: 3m
        alertname: RedoubtLogSyncSlow
        exp_alerts: []
      - eval_time: 12m
        alertname: RedoubtLogSyncSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "A sync of the log of n1 takes 248.8ms (p99)"
  - name: RedoubtSnapshotFailing
    interval: 15s
    input_series:
      - series: 'redoubt_snapshot_last_ok{job="redoubt", instance="n1"}'
        values: '1 1 0x20'
      - series: 'redoubt_snapshot_last_ok{job="redoubt", instance="n2"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtSnapshotFailing
        exp_alerts: []
      - eval_time: 3m
        alertname: RedoubtSnapshotFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "Snapshots of n1 fail: its log grows, or a node does not catch up"
  - name: RedoubtElectionStorm
    interval: 15s
    input_series:
      - series: 'redoubt_raft_leader_changes_total{job="redoubt", instance="n1"}'
        values: '1x8 1+1x51'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtElectionStorm
        exp_alerts: []
      - eval_time: 15m
        alertname: RedoubtElectionStorm
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "n1 saw 51 leader changes in 15 minutes"
  - name: RedoubtClientsRejected
    interval: 15s
    input_series:
      - series: 'redoubt_connections_rejected_total{job="redoubt", instance="n1"}'
        values: '0x4 3x20'
    alert_rule_test:
      - eval_time: 30s
        alertname: RedoubtClientsRejected
        exp_alerts: []
      - eval_time: 2m
        alertname: RedoubtClientsRejected
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "n1 refuses clients: maxclients is reached"
  - name: RedoubtMemoryNearLimit
    interval: 15s
    input_series:
      - series: 'redoubt_data_bytes{job="redoubt", instance="n1"}'
        values: '50 50 95x60'
      - series: 'redoubt_data_max_bytes{job="redoubt", instance="n1"}'
        values: '100x62'
      - series: 'redoubt_data_bytes{job="redoubt", instance="n2"}'
        values: '95x62'
      - series: 'redoubt_data_max_bytes{job="redoubt", instance="n2"}'
        values: '0x62'
    alert_rule_test:
      - eval_time: 4m
        alertname: RedoubtMemoryNearLimit
        exp_alerts: []
      - eval_time: 10m
        alertname: RedoubtMemoryNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "The data set takes 95% of maxmemory"
  - name: RedoubtUncertainWrites
    interval: 15s
    input_series:
      - series: 'redoubt_raft_proposals_total{job="redoubt", instance="n1", result="uncertain"}'
        values: '0x4 1x20'
      - series: 'redoubt_raft_proposals_total{job="redoubt", instance="n1", result="committed"}'
        values: '0+9x24'
    alert_rule_test:
      - eval_time: 30s
        alertname: RedoubtUncertainWrites
        exp_alerts: []
      - eval_time: 2m
        alertname: RedoubtUncertainWrites
        exp_alerts:
          - exp_labels: {severity: info, job: redoubt, instance: n1, result: uncertain}
            exp_annotations:
              summary: "n1 has told clients that the outcome of a write is unknown"
  - name: RedoubtVersionsDiffer
    interval: 15s
    input_series:
      - series: 'redoubt_build_info{job="redoubt", instance="n1", version="1.0.0"}'
        values: '1x400'
      - series: 'redoubt_build_info{job="redoubt", instance="n2", version="1.1.0"}'
        values: '1x400'
    alert_rule_test:
      - eval_time: 50m
        alertname: RedoubtVersionsDiffer
        exp_alerts: []
      - eval_time: 70m
        alertname: RedoubtVersionsDiffer
        exp_alerts:
          - exp_labels: {severity: info, job: redoubt}
            exp_annotations:
              summary: "The nodes of redoubt run 2 versions"
  - name: RedoubtCertificateExpiring
    interval: 1m
    input_series:
      - series: 'redoubt_certificate_expiry_timestamp_seconds{job="redoubt", instance="n1", file="node.pem"}'
        values: '605100x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: RedoubtCertificateExpiring
        exp_alerts: []
      - eval_time: 6m
        alertname: RedoubtCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1, file: node.pem}
            exp_annotations:
              summary: "A certificate in node.pem of n1 expires in less than 7 days"
  - name: RedoubtArchiveBehind, across a change of leader
    interval: 15s
    input_series:
      - series: 'redoubt_archive_lag_seconds{job="redoubt", instance="n1"}'
        values: '0 1 90 90 stale'
      - series: 'redoubt_archive_lag_seconds{job="redoubt", instance="n2"}'
        values: '_ _ _ _ 120x8'
    alert_rule_test:
      - eval_time: 1m
        alertname: RedoubtArchiveBehind
        exp_alerts: []
      - eval_time: 90s
        alertname: RedoubtArchiveBehind
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt}
            exp_annotations:
              summary: "The writes of the last 2m 0s of redoubt are not archived"
  - name: RedoubtArchiveBehind, not while another node ships
    interval: 1m
    input_series:
      - series: 'redoubt_archive_lag_seconds{job="redoubt", instance="n1"}'
        values: '100x5'
      - series: 'redoubt_archive_lag_seconds{job="redoubt", instance="n2"}'
        values: '1x5'
      - series: 'redoubt_archive_state{job="redoubt", instance="n2", state="shipping"}'
        values: '1x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: RedoubtArchiveBehind
        exp_alerts: []
  - name: RedoubtArchiveStopped
    interval: 1m
    input_series:
      - series: 'redoubt_archive_state{job="redoubt", instance="n1", state="shipping"}'
        values: '1x9 0x10'
      - series: 'redoubt_archive_state{job="redoubt", instance="n2", state="shipping"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: RedoubtArchiveStopped
        exp_alerts: []
      - eval_time: 16m
        alertname: RedoubtArchiveStopped
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt}
            exp_annotations:
              summary: "No node of redoubt ships the log to the archive"
  - name: RedoubtArchiveError
    interval: 1m
    input_series:
      - series: 'redoubt_archive_last_ok{job="redoubt", instance="n1"}'
        values: '1 0x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: RedoubtArchiveError
        exp_alerts: []
      - eval_time: 17m
        alertname: RedoubtArchiveError
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n1}
            exp_annotations:
              summary: "n1 cannot do its part for the archive"
  - name: RedoubtArchiveGap
    interval: 1m
    input_series:
      - series: 'redoubt_archive_gaps_total{job="redoubt", instance="n1"}'
        values: '0x5 1x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: RedoubtArchiveGap
        exp_alerts: []
      - eval_time: 8m
        alertname: RedoubtArchiveGap
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt}
            exp_annotations:
              summary: "The archive of redoubt has a new gap: some points in time cannot be restored"
  - name: RedoubtArchiveShort
    interval: 1m
    input_series:
      - series: 'redoubt_archive_shortened{job="redoubt", instance="n1"}'
        values: '0x5 1x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: RedoubtArchiveShort
        exp_alerts: []
      - eval_time: 8m
        alertname: RedoubtArchiveShort
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt}
            exp_annotations:
              summary: "The archive of redoubt lacks room, and gives up its oldest history early"
  - name: RedoubtArchiveBaseOld
    interval: 4m
    input_series:
      - series: 'redoubt_archive_base_timestamp_seconds{job="redoubt", instance="n1"}'
        values: '-171000x30' # two days before the 30th minute
      - series: 'redoubt_archive_base_index{job="redoubt", instance="n1"}'
        values: '10x30'
      - series: 'redoubt_archive_index{job="redoubt", instance="n1"}'
        values: '11x30'
    alert_rule_test:
      - eval_time: 80m
        alertname: RedoubtArchiveBaseOld
        exp_alerts: []
      - eval_time: 100m
        alertname: RedoubtArchiveBaseOld
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt}
            exp_annotations:
              summary: "The archive of redoubt has no recent base snapshot: a restore is slow or impossible"
  - name: RedoubtArchiveBaseOld, not for an idle cluster
    interval: 4m
    input_series:
      - series: 'redoubt_archive_base_timestamp_seconds{job="redoubt", instance="n1"}'
        values: '-171000x30' # two days before the 30th minute
      - series: 'redoubt_archive_base_index{job="redoubt", instance="n1"}'
        values: '10x30'
      - series: 'redoubt_archive_index{job="redoubt", instance="n1"}'
        values: '10x30'
    alert_rule_test:
      - eval_time: 100m
        alertname: RedoubtArchiveBaseOld
        exp_alerts: []
  - name: RedoubtArchiveBaseOld, without any base
    interval: 4m
    input_series:
      - series: 'redoubt_archive_base_timestamp_seconds{job="redoubt", instance="n1"}'
        values: '0x30'
    alert_rule_test:
      - eval_time: 50m
        alertname: RedoubtArchiveBaseOld
        exp_alerts: []
      - eval_time: 70m
        alertname: RedoubtArchiveBaseOld
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt}
            exp_annotations:
              summary: "The archive of redoubt has no recent base snapshot: a restore is slow or impossible"
  - name: RedoubtShardUnreachable
    interval: 1m
    input_series:
      - series: 'redoubt_shard_state{job="redoubt", instance="n1", shard="2", state="down"}'
        values: '0x4 1x9'
      - series: 'redoubt_shard_state{job="redoubt", instance="n1", shard="1", state="ok"}'
        values: '1x14'
    alert_rule_test:
      - eval_time: 4m
        alertname: RedoubtShardUnreachable
        exp_alerts: []
      - eval_time: 8m
        alertname: RedoubtShardUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt, shard: "2"}
            exp_annotations:
              summary: "Nodes of redoubt do not reach a leader of shard 2"
  - name: RedoubtShardSuspended
    interval: 1m
    input_series:
      - series: 'redoubt_shard_suspended{job="redoubt", instance="n1"}'
        values: '0x4 1x9'
    alert_rule_test:
      - eval_time: 4m
        alertname: RedoubtShardSuspended
        exp_alerts: []
      - eval_time: 8m
        alertname: RedoubtShardSuspended
        exp_alerts:
          - exp_labels: {severity: critical, job: redoubt}
            exp_annotations:
              summary: "redoubt serves nothing until SHARD REPAIR"
  - name: RedoubtMovesFailing
    interval: 1m
    input_series:
      - series: 'redoubt_shard_move_failing{job="redoubt", instance="n1"}'
        values: '1x4 0x4 1x19'
    alert_rule_test:
      - eval_time: 15m
        alertname: RedoubtMovesFailing
        exp_alerts: []
      - eval_time: 25m
        alertname: RedoubtMovesFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt}
            exp_annotations:
              summary: "redoubt reports slots that cannot be moved"
  - name: RedoubtMoveStalled
    interval: 1m
    input_series:
      - series: 'redoubt_shard_move_number{job="redoubt", instance="n1"}'
        values: '1+1x19 20x29'
    alert_rule_test:
      - eval_time: 25m
        alertname: RedoubtMoveStalled
        exp_alerts: []
      - eval_time: 40m
        alertname: RedoubtMoveStalled
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt}
            exp_annotations:
              summary: "Move 20 of redoubt does not end"
  - name: a stale follower pages once, with the cause if that is known
    interval: 15s
    input_series:
      - series: 'redoubt_raft_staleness_seconds{job="redoubt", instance="n2"}'
        values: '0 60x40'
      - series: 'redoubt_alarm{job="redoubt", instance="n1", name="link-slow", node_id="1", peer="2", shard="0"}'
        values: '_x16 1x20'
      - series: 'redoubt_alarm{job="redoubt", instance="n2", name="link-slow", node_id="1", peer="2", shard="0"}'
        values: '_x16 1x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: RedoubtFollowerLag
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, instance: n2}
            exp_annotations:
              summary: "n2 is 1m 0s behind"
      - eval_time: 6m
        alertname: RedoubtFollowerLag
        exp_alerts: []
      - eval_time: 6m
        alertname: RedoubtLinkSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: redoubt, node_id: "1", peer: "2", shard: "0"}
            exp_annotations:
              summary: "redoubt, node 1 and node 2: Round trips take much longer than usual."
              description: "Look for congestion and packet loss on the path."
