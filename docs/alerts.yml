# Alerts on the metrics of docs/reference/metrics.md, for Prometheus' `rule_files`. One job is one cluster, and its name begins with
# "kotoba". An alert about a symptom is silent while one about its cause fires, and for a while after.
groups:
  - name: kotoba
    interval: 15s
    rules:
      - alert: KotobaClusterDown
        expr: max by (job) (up{job=~"kotoba.*"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "no node of {{ $labels.job }} answers, or they have formed no cluster yet"
          next: "Do they run, and does Prometheus reach them? /readyz says what a node waits for."
      - alert: KotobaLeaderless
        expr: max by (job) ({__name__=~"kotoba_(partition|database_replicas)_leaderless"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} have no leader: the quorum is lost, or a node is cut off"
          next: "Are a majority of nodes up and connected? `kotoba-cluster status` names the nodes and the partitions, with --database those of a further database."
      - alert: KotobaNodeDown
        expr: >
          up{job=~"kotoba.*"} == 0
          unless on (job) ALERTS{alertname=~"Kotoba(ClusterDown|Leaderless)", alertstate="firing"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer, or is in no cluster yet"
          next: "Look at its log, and start it where it does not run. Partitions with replicas on two nodes that are down accept no writes."
      - alert: KotobaReplicasDiffer
        expr: count by (job) (kotoba_partition_disputed > 0 or increase(kotoba_partition_differed_total[1h]) > 0)
        labels: { severity: critical }
        annotations:
          summary: "replicas of {{ $labels.job }} held different states"
          next: "This must never happen: docs/errors/KDB-0040.md. Where a majority agrees, the others are replaced automatically. Check memory and disk."
      - alert: KotobaReplicaFaulted
        expr: >
          sum without () ({__name__=~"kotoba_(partition|database_replicas)_faulted"}) > 0
          unless increase(kotoba_partition_differed_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are out of service"
          next: "`kotoba-cluster status` says why, with the code of an error whose page says what to do. Damaged ones are replaced as soon as the others can do without them: are all nodes up?"
      - alert: KotobaDiskFull
        expr: kotoba_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no room on its disk and writes nothing"
          next: "Make room: the node goes on by itself."
      - alert: KotobaDiskFilling
        expr: >
          kotoba_disk_free_bytes and predict_linear(kotoba_disk_free_bytes[1h], 4 * 3600) < 2 ^ 30
          unless max_over_time(kotoba_disk_full[1h]) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left, and under 1 GiB in four hours"
          next: "Make room, or add a node."
      - alert: KotobaNodeSick
        # The other causes have alerts of their own.
        expr: max by (job, node, cause) (kotoba_node_sick{cause=~"slow_network|starved|slow_disk|hung_disk"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "leaders and clients have left {{ $labels.node }}: {{ $labels.cause }}"
          next: "Repair it before another node fails: docs/operate/availability.md. It returns to service by itself."
      - alert: KotobaLinkBroken
        expr: max by (job, node, peer, cause) (kotoba_link_broken)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the link between {{ $labels.node }} and {{ $labels.peer }} is {{ $labels.cause }}: a third node relays its traffic"
          next: "Check the network and firewalls between the two, in both directions."
      - alert: KotobaDiskSlow
        expr: >
          histogram_quantile(0.99, rate(kotoba_wal_fsync_duration_seconds_bucket[5m])) > 0.1
          unless max_over_time(kotoba_disk_full[10m]) == 1
          unless on (job) last_over_time(kotoba_node_sick{cause=~"slow_disk|hung_disk"}[10m])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "one flush of a hundred takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          next: "Every write waits for the flushes of a majority. Does something else use the disk?"
      - alert: KotobaTooManyConnections
        expr: >
          count by (job) (increase(kotoba_connections_refused_total[5m]) > 0 or kotoba_process_open_fds / kotoba_process_max_fds > 0.9)
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} refuse connections, or are near their limit of open files"
          next: "Does a client leak connections? Else raise the hard limit of open files."

      - alert: KotobaArchiveNotEverywhere
        expr: min by (job) (kotoba_archive_enabled) < max by (job) (kotoba_archive_enabled)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "only some nodes of {{ $labels.job }} have an archive"
          next: "A database is not archived while one of the others leads it. Give all nodes the same --archive."
      - alert: KotobaArchiveLostObjects
        expr: max by (job) (kotoba_archive_objects_lost) == 1
        labels: { severity: critical }
        annotations:
          summary: "the archive of {{ $labels.job }} has lost an object, so some times cannot be restored"
          next: "The cluster takes a new full backup. Run `kotoba-cluster archive verify`, and find out what deletes objects, such as a lifecycle rule."
      - alert: KotobaArchiveNotExpiring
        # A store that is down has its own alert.
        expr: >
          max by (job) (kotoba_archive_expiry_overdue_seconds) > 3600
          unless on (job) max by (job) (max_over_time(kotoba_archive_lag_seconds[1h])) > 120
        labels: { severity: warning }
        annotations:
          summary: "expired backups of {{ $labels.job }} are not deleted, and they may have erased data"
          next: "`kotoba-cluster status` shows the store's error. The nodes must be allowed to list and delete there."
      - alert: KotobaConstraintViolated
        expr: kotoba_constraints_violated > 0
        labels: { severity: warning }
        annotations:
          summary: "the restored data of {{ $value }} databases violates a constraint"
          next: "The log of {{ $labels.instance }} names the violation. Correct the data, or drop the constraint."
      - alert: KotobaLogLinesDropped
        expr: increase(kotoba_log_lines_dropped_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has dropped lines of its audit log or slow-statement log"
          next: "The node's own log says why the file cannot be written."

      # What follows has any of these as its cause, where there is one.
      - record: job:kotoba_causes:count
        expr: >
          count by (job) (last_over_time(ALERTS{
            alertname=~"Kotoba(ClusterDown|Leaderless|NodeDown|NodeSick|LinkBroken|ReplicasDiffer|ReplicaFaulted|DiskFull|DiskSlow)", alertstate="firing"
          }[10m]))
      - alert: KotobaFollowerBehind
        expr: >
          max by (job, node) ({__name__=~"kotoba_(raft|database)_follower_lag_entries"}) > 10000
          unless on (job) job:kotoba_causes:count
        for: 6m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} lacks up to {{ $value }} entries of a group"
          next: "If one more node fails, writes may have to wait for it. Is it connected, and is its disk healthy?"
      - alert: KotobaLeadersUnstable
        expr: max by (job) (increase(kotoba_raft_elections_total[10m])) > 5 unless on (job) job:kotoba_causes:count
        # Longer than the range: one burst of elections is no instability.
        for: 11m
        labels: { severity: warning }
        annotations:
          summary: "a group of {{ $labels.job }} had {{ $value | humanize }} elections within ten minutes"
          next: "Heartbeats do not arrive in time: is the network or the machine overloaded?"
      - alert: KotobaArchiveBehind
        # Only a cluster that cannot commit explains it.
        expr: >
          (max by (job) (kotoba_archive_lag_seconds) > 120 or max by (job) (kotoba_archive_full_backup_overdue_seconds) > 6 * 3600)
          unless on (job) max by (job) (kotoba_partition_leaderless) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "the archive of {{ $labels.job }} is {{ $value | humanizeDuration }} behind"
          next: "Writes go on without a backup. `kotoba-cluster status` shows the store's error."
