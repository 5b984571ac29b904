# One alert for one cause, counting all that fired within an hour: promtool test rules tests/alerts/causes.yml
rule_files: [../../docs/alerts.yml]
evaluation_interval: 15s
tests:
  - name: the quorum is lost, and comes back
    interval: 1m
    input_series:
      - { series: 'up{job="kotoba", instance="a"}', values: 1x60 }
      - { series: 'up{job="kotoba", instance="b"}', values: 1x4 0x20 1x35 }
      - { series: 'up{job="kotoba", instance="c"}', values: 1x4 0x20 1x35 }
      - { series: 'kotoba_partition_leaderless{job="kotoba", instance="a"}', values: 0x4 65x20 0x35 }
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="0"}', values: 0x4 0+60x20 1200x35 }
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="1"}', values: 0x4 0+60x20 1200x35 }
    promql_expr_test:
      - expr: &fired count by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaLeaderless"}', value: 1 }]
  - name: all nodes are down
    interval: 1m
    input_series:
      - { series: 'up{job="kotoba", instance="a"}', values: 1x4 0x20 1x35 }
      - { series: 'up{job="kotoba", instance="b"}', values: 1x4 0x20 1x35 }
      - { series: 'up{job="kotoba", instance="c"}', values: 1x4 0x20 1x35 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaClusterDown"}', value: 1 }]
  - name: one node is down under writes
    interval: 1m
    input_series:
      - { series: 'up{job="kotoba", instance="a"}', values: 1x60 }
      - { series: 'up{job="kotoba", instance="b"}', values: 1x60 }
      - { series: 'up{job="kotoba", instance="c"}', values: 1 0x59 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="0", node="c"}', values: 0+9000x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="1", node="c"}', values: 0+9000x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaNodeDown"}', value: 1 }]
  - name: a disk is full
    interval: 1m
    input_series:
      - { series: 'kotoba_disk_full{job="kotoba", instance="c"}', values: 1x60 }
      - { series: 'kotoba_disk_free_bytes{job="kotoba", instance="c"}', values: 1000x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="0", node="c"}', values: 0+9000x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="1", node="c"}', values: 0+9000x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaDiskFull"}', value: 1 }]
  - name: a disk fills
    interval: 1m
    input_series:
      - { series: 'kotoba_disk_full{job="kotoba", instance="a"}', values: 0x60 }
      - { series: 'kotoba_disk_free_bytes{job="kotoba", instance="a"}', values: 9000000000-100000000x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaDiskFilling"}', value: 1 }]
  - name: a disk is slow
    interval: 1m
    input_series:
      - { series: 'kotoba_wal_fsync_duration_seconds_bucket{job="kotoba", instance="c", le="1"}', values: 0+60x60 }
      - { series: 'kotoba_wal_fsync_duration_seconds_bucket{job="kotoba", instance="c", le="+Inf"}', values: 0+60x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="0", node="c"}', values: 0+9000x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="1", node="c"}', values: 0+9000x60 }
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="0"}', values: 0+2x60 }
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="1"}', values: 0+2x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaDiskSlow"}', value: 1 }]
  - name: a slow disk makes its node sick
    interval: 1m
    input_series:
      - { series: 'kotoba_node_sick{job="kotoba", instance="a", node="c", cause="slow_disk"}', values: 1x60 }
      - { series: 'kotoba_node_sick{job="kotoba", instance="c", node="c", cause="slow_disk"}', values: 1x60 }
      - { series: 'kotoba_wal_fsync_duration_seconds_bucket{job="kotoba", instance="c", le="1"}', values: 0+60x60 }
      - { series: 'kotoba_wal_fsync_duration_seconds_bucket{job="kotoba", instance="c", le="+Inf"}', values: 0+60x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="0", node="c"}', values: 0+9000x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaNodeSick"}', value: 1 }]
  - name: a link is down
    interval: 1m
    input_series:
      - { series: 'kotoba_link_broken{job="kotoba", instance="a", node="a", peer="b", relay="c", cause="down"}', values: 1x60 }
      - { series: 'kotoba_link_broken{job="kotoba", instance="b", node="a", peer="b", relay="c", cause="down"}', values: 1x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaLinkBroken"}', value: 1 }]
  - name: a replica differs
    interval: 1m
    input_series:
      - { series: 'kotoba_partition_differed_total{job="kotoba", instance="a"}', values: 0 1x59 }
      - { series: 'kotoba_partition_faulted{job="kotoba", instance="a"}', values: 0 1x59 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaReplicasDiffer"}', value: 1 }]
  - name: a replica is damaged
    interval: 1m
    input_series:
      - { series: 'kotoba_partition_faulted{job="kotoba", instance="c"}', values: 1x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="0", node="c"}', values: 0+9000x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="1", node="c"}', values: 0+9000x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaReplicaFaulted"}', value: 1 }]
  - name: a client leaks connections
    interval: 1m
    input_series:
      - { series: 'kotoba_connections_refused_total{job="kotoba", instance="a"}', values: 0+5x60 }
      - { series: 'kotoba_connections_refused_total{job="kotoba", instance="b"}', values: 0+5x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaTooManyConnections"}', value: 1 }]
  - name: a follower does not keep up
    interval: 1m
    input_series:
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="0", node="c"}', values: 0+9000x60 }
      - { series: 'kotoba_raft_follower_lag_entries{job="kotoba", instance="a", group="1", node="c"}', values: 0+9000x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaFollowerBehind"}', value: 1 }]
  - name: elections go on
    interval: 1m
    input_series:
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="0"}', values: 0+2x60 }
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="1"}', values: 0+2x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaLeadersUnstable"}', value: 1 }]
  - name: one burst of elections
    interval: 1m
    input_series:
      - { series: 'up{job="kotoba", instance="a"}', values: 1x60 }
      - { series: 'up{job="kotoba", instance="b"}', values: 1x60 }
      - { series: 'up{job="kotoba", instance="c"}', values: 1x60 }
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="0"}', values: 0x4 20x55 }
      - { series: 'kotoba_raft_elections_total{job="kotoba", instance="a", group="1"}', values: 0x4 20x55 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: []
  - name: the archive's store is unreachable
    interval: 1m
    input_series:
      - { series: 'kotoba_archive_lag_seconds{job="kotoba", instance="a"}', values: 0+60x10 0x50 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaArchiveBehind"}', value: 1 }]
  - name: the archive's store is unreachable for hours
    interval: 1m
    input_series:
      - { series: 'kotoba_archive_lag_seconds{job="kotoba", instance="a"}', values: 0+60x120 }
      - { series: 'kotoba_archive_expiry_overdue_seconds{job="kotoba", instance="a"}', values: 0+60x120 }
    promql_expr_test:
      - expr: *fired
        eval_time: 2h
        exp_samples: [{ labels: '{alertname="KotobaArchiveBehind"}', value: 1 }]
  - name: the archive's store refuses deletions
    interval: 1m
    input_series:
      - { series: 'kotoba_archive_lag_seconds{job="kotoba", instance="a"}', values: 0x120 }
      - { series: 'kotoba_archive_expiry_overdue_seconds{job="kotoba", instance="a"}', values: 0+60x120 }
    promql_expr_test:
      - expr: *fired
        eval_time: 2h
        exp_samples: [{ labels: '{alertname="KotobaArchiveNotExpiring"}', value: 1 }]
  - name: the archive has lost an object
    interval: 1m
    input_series:
      - { series: 'kotoba_archive_objects_lost{job="kotoba", instance="a"}', values: 0x10 1x50 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaArchiveLostObjects"}', value: 1 }]
  - name: restored data violates a constraint
    interval: 1m
    input_series:
      - { series: 'kotoba_constraints_violated{job="kotoba", instance="a"}', values: 0x10 1x50 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaConstraintViolated"}', value: 1 }]
  - name: a further database has no leader
    interval: 1m
    input_series:
      - { series: 'kotoba_partition_leaderless{job="kotoba", instance="a"}', values: 0x60 }
      - { series: 'kotoba_database_replicas_leaderless{job="kotoba", instance="a"}', values: 0x10 2x50 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaLeaderless"}', value: 1 }]
  - name: a replica of a further database is out of service
    interval: 1m
    input_series:
      - { series: 'kotoba_partition_faulted{job="kotoba", instance="a"}', values: 0x60 }
      - { series: 'kotoba_database_replicas_faulted{job="kotoba", instance="a"}', values: 0x10 1x50 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaReplicaFaulted"}', value: 1 }]
  - name: a follower lags in a further database
    interval: 1m
    input_series:
      - { series: 'kotoba_database_follower_lag_entries{job="kotoba", instance="a", node="c"}', values: 0+9000x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaFollowerBehind"}', value: 1 }]
  - name: a node has no archive
    interval: 1m
    input_series:
      - { series: 'kotoba_archive_enabled{job="kotoba", instance="a"}', values: 1x60 }
      - { series: 'kotoba_archive_enabled{job="kotoba", instance="b"}', values: 0x60 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaArchiveNotEverywhere"}', value: 1 }]
  - name: the audit log cannot be written
    interval: 1m
    input_series:
      - { series: 'kotoba_log_lines_dropped_total{job="kotoba", instance="a"}', values: 0x10 5x50 }
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="KotobaLogLinesDropped"}', value: 1 }]
