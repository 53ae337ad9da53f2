# Alerting rules for a Redoubt cluster. docs/guides/set-up-alerts.md says what to do about each alert. All nodes of a cluster, or of one shard, must
# be in one job whose name begins with "redoubt".
groups:
  - name: redoubt
    rules:
      - alert: RedoubtNoLeader
        # If no node responds, redoubt_raft_is_leader is absent, so the second term checks "up". With service discovery,
        # "up" may be absent too, which the third term covers.
        expr: >
          max by (job) (redoubt_raft_is_leader) < 1
          or max by (job) (up{job=~"redoubt.*"}) < 1
          or absent(up{job=~"redoubt.*"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.job \"redoubt\" }} has no leader: no writes are possible"
      - alert: RedoubtNodeWithoutLeader
        expr: redoubt_raft_leaderless_seconds > 15
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has known no leader for {{ $value | humanizeDuration }}"
      - alert: RedoubtNodeDown
        expr: up{job=~"redoubt.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: RedoubtNodeWaits
        # If all nodes wait, no other alert fires: they are up, and have no metrics of Raft.
        expr: redoubt_waiting == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} waits to start"
      - alert: RedoubtVotersShareMachine
        expr: redoubt_voter_info and on (job, machine) count by (job, machine) (redoubt_voter_info) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} shares the machine {{ $labels.machine }} with another voter"
      - alert: RedoubtPeerLost
        expr: redoubt_peer_active == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.instance }} does not hear from node {{ $labels.peer }}"
      - alert: RedoubtApplyLag
        # The alerts on lag are silent while an alarm names the cause.
        expr: >
          redoubt_raft_apply_lag_entries > 10000
          unless on (job) redoubt_alarm{name=~"(disk|applier|link)-(stalled|slow)|cpu-starved|entry-stuck|no-quorum"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has yet to apply {{ $value }} committed entries"
      - alert: RedoubtFollowerLag
        expr: >
          (redoubt_peer_lag_entries > 10000
          or on (job) redoubt_raft_staleness_seconds > 30 unless redoubt_raft_leaderless_seconds > 0)
          unless on (job) redoubt_alarm{name=~"(disk|applier|link)-(stalled|slow)|cpu-starved|entry-stuck|no-quorum"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.peer }}Node {{ $labels.peer }} has yet to get {{ $value }} log entries
            {{- else }}{{ $labels.instance }} is {{ $value | humanizeDuration }} behind{{ end }}
      - alert: RedoubtCorrupt
        expr: redoubt_corrupt == 1
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} is damaged: it serves no data"
      - alert: RedoubtNodeHealed
        # The counter would seem to rise whenever a node replays its log, so the rule uses the time of the healing.
        expr: time() - max by (job, member, cause) (redoubt_last_healing_timestamp_seconds) < 900
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} of {{ $labels.job }} has healed: its data directory was {{ $labels.cause }}"
      - alert: RedoubtHealingStalled
        expr: max by (job, member) (redoubt_healing_underway) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} of {{ $labels.job }} has not regained its vote: no other node can heal"
      - alert: RedoubtHealingLimitReached
        expr: max by (job, member) (redoubt_healing_limit_reached) == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} of {{ $labels.job }} has healed too often, and may not heal again"
      - alert: RedoubtDiskLow
        expr: redoubt_disk_space_level > 0 or redoubt_disk_free_bytes < 2 * redoubt_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full: writes are refused, or soon will be"
      - alert: RedoubtClockWrong
        expr: abs(redoubt_clock_skew_seconds) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong by {{ $value | humanizeDuration }}"
      - alert: RedoubtLogSyncSlow
        expr: histogram_quantile(0.99, rate(redoubt_raft_log_sync_duration_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A sync of the log of {{ $labels.instance }} takes {{ $value | humanizeDuration }} (p99)"
      - alert: RedoubtSnapshotFailing
        expr: redoubt_snapshot_last_ok == 0 or increase(redoubt_snapshots_total{what=~"undelivered|refused"}[15m]) > 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Snapshots of {{ $labels.instance }} fail: its log grows, or a node does not catch up"
      - alert: RedoubtElectionStorm
        expr: increase(redoubt_raft_leader_changes_total[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} leader changes in 15 minutes"
      - alert: RedoubtClientsRejected
        expr: increase(redoubt_connections_rejected_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients: maxclients is reached"
      - alert: RedoubtMemoryNearLimit
        expr: redoubt_data_bytes / (redoubt_data_max_bytes > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The data set takes {{ $value | humanizePercentage }} of maxmemory"
      - alert: RedoubtUncertainWrites
        expr: increase(redoubt_raft_proposals_total{result="uncertain"}[5m]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has told clients that the outcome of a write is unknown"
      - alert: RedoubtVersionsDiffer
        expr: count by (job) (count by (job, version) (redoubt_build_info)) > 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "The nodes of {{ $labels.job }} run {{ $value }} versions"
      - alert: RedoubtCertificateExpiring
        expr: redoubt_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.file }} of {{ $labels.instance }} expires in less than 7 days"
      # The node that ships the log changes with the leader, so most rules for the archive aggregate over the job.
      - alert: RedoubtArchiveBehind
        # A node that cannot read the archive does not learn of its progress, so a node that ships knows better.
        expr: >
          (max by (job) (redoubt_archive_lag_seconds and ignoring (state) redoubt_archive_state{state="shipping"} == 1)
          or max by (job) (redoubt_archive_lag_seconds)) > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The writes of the last {{ $value | humanizeDuration }} of {{ $labels.job }} are not archived"
      - alert: RedoubtArchiveStopped
        expr: max by (job) (redoubt_archive_state{state="shipping"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} ships the log to the archive"
      - alert: RedoubtArchiveError
        expr: redoubt_archive_last_ok == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot do its part for the archive"
      - alert: RedoubtArchiveGap
        expr: max by (job) (increase(redoubt_archive_gaps_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} has a new gap: some points in time cannot be restored"
      - alert: RedoubtArchiveShort
        expr: max by (job) (redoubt_archive_shortened) == 1
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} lacks room, and gives up its oldest history early"
      - alert: RedoubtArchiveBaseOld
        # A base snapshot is replaced after a day, but only if there were writes.
        expr: >
          max by (job) (redoubt_archive_base_timestamp_seconds) == 0
          or time() - max by (job) (redoubt_archive_base_timestamp_seconds) > 2 * 86400
          and max by (job) (redoubt_archive_index - redoubt_archive_base_index) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} has no recent base snapshot: a restore is slow or impossible"
      - alert: RedoubtShardUnreachable
        expr: max by (job, shard) (redoubt_shard_state{state="down"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Nodes of {{ $labels.job }} do not reach a leader of shard {{ $labels.shard }}"
      - alert: RedoubtShardSuspended
        expr: max by (job) (redoubt_shard_suspended) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} serves nothing until SHARD REPAIR"
      - alert: RedoubtMovesFailing
        expr: max by (job) (redoubt_shard_move_failing) == 1 or max by (job) (redoubt_shard_stuck_slots) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} reports slots that cannot be moved"
      - alert: RedoubtMoveStalled
        expr: max by (job) (redoubt_shard_move_number > 0 and changes(redoubt_shard_move_number[5m]) == 0) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Move {{ $value }} of {{ $labels.job }} does not end"
      # The remaining rules are generated from the catalog of alarms: make generate
      - alert: RedoubtApplierSlow
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="applier-slow"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node applies entries much more slowly than its peers."
          description: "Give it the same CPU and memory as its peers."
      - alert: RedoubtApplierStalled
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="applier-stalled"}) unless on (job) ALERTS{alertname="RedoubtEntryStuck"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node is stuck on an entry that its peers have applied."
          description: "Check its disk and its memory. Then restart the node."
      - alert: RedoubtCpuStarved
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="cpu-starved"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node is waiting for a CPU despite using little CPU time."
          description: "Raise its CPU limit or move other work off its machine."
      - alert: RedoubtCpuThrottled
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="cpu-throttled"}) unless on (job) ALERTS{alertname="RedoubtCpuStarved"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node's cgroup is throttled in at least a quarter of its CPU periods."
          description: "Raise or remove the CPU limit of its container."
      - alert: RedoubtDatabaseFull
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="database-full"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A database exceeds its own limit and nothing can be evicted, so writes get OOM."
          description: "Delete keys or raise dbN-maxmemory. The error names 'maxmemory' for this limit too."
      - alert: RedoubtDiskSlow
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="disk-slow"}) unless on (job) ALERTS{alertname="RedoubtLogSyncSlow"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node syncs much more slowly than its peers."
          description: "Look for other writers and for an IOPS limit on its disk. Otherwise replace the disk."
      - alert: RedoubtDiskStalled
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="disk-stalled"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A disk write is hanging."
          description: "Check its volume and the kernel's log. Replace the node if the disk does not recover."
      - alert: RedoubtEntryStuck
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="entry-stuck"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node has been executing one log entry for 30 s. Later writes wait."
          description: "Restart the node if it alone is affected. If all nodes name the entry then see redoubt skip."
      - alert: RedoubtFlapping
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="flapping"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A node or link has failed at least 3 times in 5 minutes."
          description: "Look for restarts in the log of the node. Otherwise check its network."
      - alert: RedoubtFollowSkipped
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="follow-skipped"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: Some keys or commands from the followed server were skipped."
          description: "Review them in INFO replication before you cut over."
      - alert: RedoubtFollowStalled
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="follow-stalled"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: Replication from the followed server has stalled."
          description: "Correct the reported problem."
      - alert: RedoubtHalted
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="halted"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The cluster is missing acknowledged writes found on a member or in the archive. It serves no keys."
          description: "Keep all volumes. Run redoubt recover --plan to compare all copies and choose one: see docs/guides/recover-a-cluster.md."
      - alert: RedoubtHistoryConflict
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="history-conflict"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A node holds writes that the cluster lacks. It keeps its data and waits."
          description: "Run redoubt recover --plan to compare all copies and choose one: see docs/guides/recover-a-cluster.md."
      - alert: RedoubtHistoryUnverified
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="history-unverified"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node missed too many elections to verify that its writes survived."
          description: "Look for missing writes if volumes were rolled back. The alarm ends after an hour."
      - alert: RedoubtLinkDown
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="link-down"}) unless on (job) ALERTS{alertname="RedoubtPeerLost"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A link is down in at least one direction."
          description: "Check firewalls and routes to the Raft ports in both directions."
      - alert: RedoubtLinkSlow
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="link-slow"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: Round trips take much longer than usual."
          description: "Look for congestion and packet loss on the path."
      - alert: RedoubtLinkStalled
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="link-stalled"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A link delivers heartbeats but not large frames."
          description: "Check the MTU along the path with ping -M do -s 1472. Otherwise look for heavy congestion or packet loss."
      - alert: RedoubtNoQuorum
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="no-quorum"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The leader cannot replicate to a majority."
          description: "Repair the nodes or links that the other alarms name."
      - alert: RedoubtReplicaBehind
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="replica-behind"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A Redis replica is at least 10 s behind."
          description: "Check the load of the replica and its network. It is disconnected if it falls further behind."
      - alert: RedoubtReplicaMissing
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="replica-missing"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: replicate-for is set, but no Redis replica has been online for 30 s."
          description: "Wait if a full sync is in progress. Otherwise read the log of the replica or set replicate-for to none."
      - alert: RedoubtRequestsWaiting
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="requests-waiting", level="critical"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: Requests wait for over a second. It is a warning if only costly requests wait."
          description: "Fix or stop the named client. If none is named then look up the phase in the guide to slow commands."
      - alert: RedoubtRestoreWaiting
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="restore-waiting"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A restored cluster is not serving keys yet."
          description: "Provide what it waits for: see docs/guides/recover-a-cluster.md."
      - alert: RedoubtScriptStuck
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="script-stuck"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: A script has run for a minute without writing."
          description: "Send SCRIPT KILL or FUNCTION KILL to the node. SLOWLOG GET then names the client."
      - alert: RedoubtShardLinkStalled
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="shard-link-stalled"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The node hears from another shard, but its requests go unanswered."
          description: "Check firewalls and the MTU between the node and the reported address in both directions."
      - alert: RedoubtSuperseded
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="superseded"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: Another cluster has replaced this one in the archive, so later writes may be missing."
          description: "Run redoubt recover --plan to compare all copies and choose one: see docs/guides/recover-a-cluster.md."
      - alert: RedoubtWriteFence
        expr: max by (job, shard, node_id, peer) (redoubt_alarm{name="write-fence"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: The write fence is raised, so the cluster rejects writes."
          description: "Finish the rollback to Redis or send CONFIG SET min-replicas-to-write 0."
