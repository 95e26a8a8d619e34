# promtool test rules: each alert fires when it should, and not before.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a leader is lost for good
    interval: 15s
    input_series:
      - {series: 'taskraft_raft_serving{instance="n1"}', values: '1x8 0x20'}
      - {series: 'taskraft_raft_serving{instance="n2"}', values: '0x28'}
      - {series: 'up{job="taskraft",instance="n1"}', values: '1x8 0x20'}
    alert_rule_test:
      - {eval_time: 2m, alertname: TaskraftNoLeader}
      - eval_time: 3m
        alertname: TaskraftNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Taskraft has no leader
              description: No task is accepted or started. Check that a quorum of the masters is running and that they can reach each other. If a majority is permanently lost, see taskraft cluster recover --help.
      - eval_time: 4m
        alertname: TaskraftMasterDown
        exp_alerts:
          - exp_labels: {severity: warning, job: taskraft, instance: n1}
            exp_annotations:
              summary: A Taskraft master is down
              description: n1 cannot be scraped. Work continues as long as a quorum of the masters is up.
  - name: one queue waits, another is paused
    interval: 1m
    input_series:
      - {series: 'taskraft_queue_oldest_ready_seconds{queue="mail",instance="n1"}', values: '0+60x30'}
      - {series: 'taskraft_queue_oldest_ready_seconds{queue="off",instance="n1"}', values: '0+60x30'}
      - {series: 'taskraft_queue_paused{queue="mail",instance="n1"}', values: '0x30'}
      - {series: 'taskraft_queue_paused{queue="off",instance="n1"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: TaskraftQueueWaits}
      - eval_time: 12m
        alertname: TaskraftQueueWaits
        exp_alerts:
          - exp_labels: {severity: warning, queue: mail}
            exp_annotations:
              summary: Tasks are waiting too long in queue mail
              description: "The oldest ready task could have started 12m 0s ago. Add workers, or check the queue's rate and concurrency limits."
  - name: handlers hold one queue for long, with a break, and another briefly
    interval: 1m
    input_series:
      - {series: 'taskraft_queue_handler_hold_seconds{queue="mail",instance="n1"}', values: '0+60x11 0 780+60x5'}
      - {series: 'taskraft_queue_handler_hold_seconds{queue="sms",instance="n1"}', values: '0+60x4 0x14'}
    alert_rule_test:
      - {eval_time: 9m, alertname: TaskraftQueueHeld}
      - eval_time: 12m
        alertname: TaskraftQueueHeld
        exp_alerts:
          - exp_labels: {severity: warning, queue: mail}
            exp_annotations:
              summary: Handlers keep holding queue mail or one of its keys
              description: "It has been held for 11m 0s. taskraft queue get names the task whose handler holds it."
  - name: dead tasks block keys
    interval: 1m
    input_series:
      - {series: 'taskraft_queue_dead_keys{queue="ledger",instance="n1"}', values: '0 2x30'}
      - {series: 'taskraft_queue_dead_keys{queue="mail",instance="n1"}', values: '0x31'}
    alert_rule_test:
      - {eval_time: 4m, alertname: TaskraftKeysBlocked}
      - eval_time: 8m
        alertname: TaskraftKeysBlocked
        exp_alerts:
          - exp_labels: {severity: warning, queue: ledger}
            exp_annotations:
              summary: Dead tasks block keys of queue ledger
              description: "Keys that run nothing until their first task is retried or deleted: 2. taskraft queue get lists them."
  - name: tasks die
    interval: 1m
    input_series:
      - {series: 'taskraft_tasks_ended_total{queue="mail",kind="send",state="dead",instance="n1"}', values: '0x5 0+5x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: TaskraftTasksDie}
      - eval_time: 15m
        alertname: TaskraftTasksDie
        exp_alerts:
          - exp_labels: {severity: warning, queue: mail}
            exp_annotations:
              summary: Tasks are failing permanently in queue mail
              description: "45 tasks entered the dead-letter queue in 10 minutes. Run taskraft dead groups --queue mail to see the errors."
  - name: a kind appears by dying in one burst
    interval: 15s
    input_series:
      - {series: 'taskraft_start_time_seconds{job="taskraft",instance="n1"}', values: '0x200'}
      - {series: 'taskraft_tasks_ended_total{queue="new",kind="broken",state="dead",job="taskraft",instance="n1"}', values: '_x80 50x100'}
      - {series: 'taskraft_tasks_ended_total{queue="few",kind="broken",state="dead",job="taskraft",instance="n1"}', values: '_x80 3x100'}
    alert_rule_test:
      - {eval_time: 19m, alertname: TaskraftTasksDie}
      - eval_time: 21m
        alertname: TaskraftTasksDie
        exp_alerts: &burst
          - exp_labels: {severity: warning, queue: new}
            exp_annotations:
              summary: Tasks are failing permanently in queue new
              description: "50 tasks entered the dead-letter queue in 10 minutes. Run taskraft dead groups --queue new to see the errors."
      - {eval_time: 29m, alertname: TaskraftTasksDie, exp_alerts: *burst}
      - {eval_time: 32m, alertname: TaskraftTasksDie}
  - name: they die on a master that has just started
    interval: 15s
    input_series:
      - {series: 'taskraft_start_time_seconds{job="taskraft",instance="n1"}', values: '_x80 1200x20'}
      - {series: 'taskraft_tasks_ended_total{queue="new",kind="broken",state="dead",job="taskraft",instance="n1"}', values: '_x80 50x20'}
    alert_rule_test:
      - {eval_time: 21m, alertname: TaskraftTasksDie, exp_alerts: *burst}
  - name: Prometheus begins to watch a master on which tasks died long ago
    interval: 15s
    input_series:
      - {series: 'taskraft_start_time_seconds{job="taskraft",instance="n1"}', values: '_x80 0x100'}
      - {series: 'taskraft_tasks_ended_total{queue="old",kind="broken",state="dead",job="taskraft",instance="n1"}', values: '_x80 50x100'}
    alert_rule_test:
      - {eval_time: 21m, alertname: TaskraftTasksDie}
      - {eval_time: 29m, alertname: TaskraftTasksDie}
      - {eval_time: 35m, alertname: TaskraftTasksDie}
  - name: a healthy cluster hides nothing of another cluster
    interval: 1m
    input_series:
      - {series: 'up{job="taskraft",cluster="good",instance="g1"}', values: '1x20'}
      - {series: 'taskraft_raft_serving{cluster="good",instance="g1"}', values: '1x20'}
      - {series: 'taskraft_raft_term{cluster="good",instance="g1"}', values: '900x20'}
      - {series: 'taskraft_sessions{cluster="good",instance="g1"}', values: '5x20'}
      - {series: 'taskraft_queue_paused{cluster="good",queue="mail",instance="g1"}', values: '1x20'}
      - {series: 'up{job="taskraft",cluster="bad",instance="b1"}', values: '1x20'}
      - {series: 'taskraft_raft_serving{cluster="bad",instance="b1"}', values: '0x20'}
      - {series: 'taskraft_raft_term{cluster="bad",instance="b1"}', values: '1+1x20'}
      - {series: 'taskraft_sessions{cluster="bad",instance="b1"}', values: '0x20'}
      - {series: 'taskraft_queue_tasks{cluster="bad",queue="mail",state="ready",instance="b1"}', values: '7x20'}
      - {series: 'taskraft_queue_oldest_ready_seconds{cluster="bad",queue="mail",instance="b1"}', values: '600x20'}
      - {series: 'up{job="taskraft",cluster="good",namespace="gone",instance="x1"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, cluster, namespace) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="TaskraftNoLeader",cluster="bad"}', value: 1}
          - {labels: '{alertname="TaskraftLeaderChanges",cluster="bad"}', value: 1}
          - {labels: '{alertname="TaskraftNoWorkers",cluster="bad"}', value: 1}
          - {labels: '{alertname="TaskraftQueueWaits",cluster="bad"}', value: 1}
          - {labels: '{alertname="TaskraftNoLeader",cluster="good",namespace="gone"}', value: 1}
          - {labels: '{alertname="TaskraftMasterDown",cluster="good",namespace="gone"}', value: 1}
  - name: a slot that stays stuck raises an alert, and a handler that stops late does not
    interval: 1m
    input_series:
      - {series: 'taskraft_session_stuck{cluster="hung",instance="n1"}', values: '2x20'}
      - {series: 'taskraft_session_stuck{cluster="late",instance="n1"}', values: '0x5 1x5 0x10'}
    promql_expr_test:
      - expr: count by (cluster) (max_over_time(ALERTS{alertname="TaskraftWorkersStuck",alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{cluster="hung"}', value: 1}
  - name: clusters are not compared with each other, and their counts are not added
    interval: 1m
    input_series:
      - {series: 'taskraft_raft_serving{cluster="old",instance="n1"}', values: '1x20'}
      - {series: 'taskraft_raft_commit_index{cluster="old",instance="n1"}', values: '900000x20'}
      - {series: 'taskraft_raft_applied_index{cluster="old",instance="n1"}', values: '900000x20'}
      - {series: 'taskraft_raft_applied_index{cluster="old",instance="n2"}', values: '500000x20'}
      - {series: 'taskraft_sessions_expired_total{cluster="old",instance="n1"}', values: '0x5 4x15'}
      - {series: 'taskraft_raft_commit_index{cluster="new",instance="n1"}', values: '10x20'}
      - {series: 'taskraft_raft_applied_index{cluster="new",instance="n1"}', values: '10x20'}
      - {series: 'taskraft_sessions_expired_total{cluster="new",instance="n1"}', values: '0x5 4x15'}
    promql_expr_test:
      - expr: count by (alertname, cluster, instance) (ALERTS)
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="TaskraftFollowerBehind",cluster="old",instance="n2"}', value: 1}
          - {labels: '{alertname="TaskraftFollowerStalled",cluster="old",instance="n2"}', value: 1}
  - name: only the cluster whose backups have stopped alerts
    interval: 1m
    input_series:
      - {series: 'taskraft_backup_age_seconds{cluster="bad",instance="n1"}', values: '10+60x20'}
      - {series: 'taskraft_backup_age_seconds{cluster="bad",instance="n2"}', values: '0x20'}
      - {series: 'taskraft_backup_age_seconds{cluster="good",instance="n1"}', values: '15x20'}
      - {series: 'taskraft_backup_age_seconds{cluster="off",instance="n1"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="TaskraftBackupStale",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{cluster="bad"}', value: 1}
  - name: there are no targets
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="TaskraftNoLeader"}', value: 1}
  - name: a log is not read
    interval: 1m
    input_series:
      - {series: 'taskraft_log_lines_dropped_total{instance="n1"}', values: '0x3 5+5x3'}
      - {series: 'taskraft_log_lines_dropped_total{instance="n2"}', values: '9x7'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="TaskraftLogLinesDropped",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{instance="n1"}', value: 1}
  - name: the Raft port of a running master is closed
    interval: 15s
    input_series:
      - {series: 'taskraft_raft_serving{instance="n1"}', values: '1x40'}
      - {series: 'taskraft_raft_commit_index{instance="n1"}', values: '10x8 15x31'}
      - {series: 'taskraft_raft_applied_index{instance="n1"}', values: '10x8 15x31'}
      - {series: 'taskraft_raft_applied_index{instance="n3"}', values: '10x40'}
      - {series: 'taskraft_peer_reachable{instance="n2",member="n1"}', values: '1x40'}
      - {series: 'taskraft_peer_reachable{instance="n2",member="n3"}', values: '1x8 0x31'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: count by (alertname, instance, member) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="TaskraftFollowerStalled",instance="n3"}', value: 1}
          - {labels: '{alertname="TaskraftMasterUnreachable",member="n3"}', value: 1}
  - name: steps fail more often than tasks succeed
    interval: 1m
    input_series:
      - {series: 'taskraft_failures_total{queue="down",of="step"}', values: '0+5x30'}
      - {series: 'taskraft_failures_total{queue="busy",of="step"}', values: '0+5x30'}
      - {series: 'taskraft_tasks_ended_total{queue="busy",kind="pay",state="succeeded"}', values: '0+100x30'}
    promql_expr_test:
      - expr: count by (queue) (ALERTS{alertname="TaskraftStepsFail",alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{queue="down"}', value: 1}
