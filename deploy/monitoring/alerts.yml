# Alerting rules for Taskraft clusters whose masters are scraped as the job "taskraft".
# With several clusters, the targets of each must have their own label "cluster" or "namespace".
# docs/operate/monitoring.md has a runbook for each alert.
# Checked and tested by server/web/metrics_test.go, with promtool.
groups:
  - name: taskraft
    rules:
      - alert: TaskraftMasterDown
        expr: up{job="taskraft"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A Taskraft master is down"
          description: "{{ $labels.instance }} cannot be scraped. Work continues as long as a quorum of the masters is up."
      - alert: TaskraftNoLeader
        # The second line is for a cluster of which no master can be scraped, and the third for no targets at all.
        expr: |
          sum by (cluster, namespace) (taskraft_raft_serving) < 1
          or (sum by (cluster, namespace) (up{job="taskraft"}) unless sum by (cluster, namespace) (taskraft_raft_serving))
          or (absent(taskraft_raft_serving) unless on () up{job="taskraft"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Taskraft has no leader"
          description: "No task is accepted or started. Check that a quorum of the masters is running and that they can reach each other. If a majority is permanently lost, see taskraft cluster recover --help."
      - alert: TaskraftLeaderChanges
        expr: changes(max by (cluster, namespace) (taskraft_raft_term)[15m:15s]) > 3
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "The Taskraft leader changes frequently"
          description: "{{ $value }} changes in 15 minutes. Check disk latency (taskraft_log_fsync_seconds), memory, and the network between the masters."
      - alert: TaskraftFollowerBehind
        expr: max by (cluster, namespace) (taskraft_raft_commit_index) - on (cluster, namespace) group_right () taskraft_raft_applied_index > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A Taskraft master is lagging"
          description: "{{ $labels.instance }} has {{ $value }} committed log entries left to apply."
      - alert: TaskraftFollowerStalled
        # A quiet cluster takes days to leave a master 10,000 entries behind.
        expr: |
          taskraft_raft_applied_index < on (cluster, namespace) group_left () max by (cluster, namespace) (taskraft_raft_commit_index offset 1m)
          and changes(taskraft_raft_applied_index[1m]) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A Taskraft master has stopped replicating"
          description: "{{ $labels.instance }} lacks committed log entries and applies none. Run taskraft cluster health before you stop another master."
      - alert: TaskraftMasterUnreachable
        # Older versions export only the second metric, on the leader.
        expr: count by (cluster, namespace, member) (taskraft_peer_reachable == 0 or taskraft_member_reachable == 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Taskraft masters cannot reach {{ $labels.member }}"
          description: "{{ $value }} of the masters cannot reach its Raft address. If it is running, check the firewall and the network before you stop another master."
      - alert: TaskraftAlarm
        expr: taskraft_alarm{alarm!~"history_copying|settings_differ"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Taskraft raised the alarm {{ $labels.alarm }}"
          description: "{{ $labels.instance }} needs attention. Run taskraft cluster health for the cause and the fix. With disk_low or memory_low, submits are rejected."
      - alert: TaskraftFilling
        expr: taskraft_warning == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Taskraft warns of {{ $labels.warning }}"
          description: "{{ $labels.instance }} will reject submits if this continues. Look for growth in taskraft_queue_tasks and taskraft_queue_request_ids."
      - alert: TaskraftMaintenanceUnfinished
        expr: taskraft_alarm{alarm=~"history_copying|settings_differ"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Taskraft has had the alarm {{ $labels.alarm }} for an hour"
          description: "{{ $labels.instance }} is still copying history, or has other settings than another master. Run taskraft cluster health for the details."
      - alert: TaskraftBackupStale
        expr: max by (cluster, namespace) (taskraft_backup_age_seconds) > 120
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Taskraft's backup is out of date"
          description: "Losing all masters now would lose the last {{ $value | humanizeDuration }} of changes. The leader's log has the backup store's error."
      - alert: TaskraftSlowDisk
        expr: taskraft_log_fsync_seconds{percentile="99"} > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A Taskraft master has high fsync latency"
          description: "{{ $labels.instance }}: p99 is {{ $value | humanizeDuration }}. Every submit waits for the disks of a quorum."
      - alert: TaskraftBlobsFull
        expr: max by (cluster, namespace) (increase(taskraft_blob_uploads_rejected_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Taskraft has no room for large values"
          description: "Uploads are rejected. Add workers, delete dead letters, or raise taskraft cluster retention --blob-bytes."
      - alert: TaskraftQueueWaits
        expr: |
          max by (cluster, namespace, queue) (taskraft_queue_oldest_ready_seconds) > 300
          unless max by (cluster, namespace, queue) (taskraft_queue_paused) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tasks are waiting too long in queue {{ $labels.queue }}"
          description: "The oldest ready task could have started {{ $value | humanizeDuration }} ago. Add workers, or check the queue's rate and concurrency limits."
      - alert: TaskraftQueueHeld
        expr: max by (cluster, namespace, queue) (max_over_time(taskraft_queue_handler_hold_seconds[2m])) > 600
        labels: {severity: warning}
        annotations:
          summary: "Handlers keep holding queue {{ $labels.queue }} or one of its keys"
          description: "It has been held for {{ $value | humanizeDuration }}. taskraft queue get names the task whose handler holds it."
      - alert: TaskraftKeysBlocked
        expr: max by (cluster, namespace, queue) (taskraft_queue_dead_keys) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Dead tasks block keys of queue {{ $labels.queue }}"
          description: "Keys that run nothing until their first task is retried or deleted: {{ $value }}. taskraft queue get lists them."
      - alert: TaskraftNoWorkers
        expr: max by (cluster, namespace) (taskraft_sessions) == 0 and max by (cluster, namespace) (taskraft_queue_tasks{state="ready"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No Taskraft worker is connected"
          description: "Tasks are ready, but there is no worker to run them."
      - alert: TaskraftWorkersStuck
        expr: max by (cluster, namespace) (taskraft_session_stuck) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Taskraft workers have stuck slots"
          description: "Handlers that keep running after a timeout or a cancellation: {{ $value }}. taskraft cluster health names their workers and tasks."
      - alert: TaskraftTasksDie
        # A kind's counter appears when its first task finishes, and increase() misses that jump.
        # A new counter therefore counts in full, if its master is new or was already being scraped.
        expr: |
          sum by (cluster, namespace, queue) (
            (
              (taskraft_tasks_ended_total{state="dead"} unless taskraft_tasks_ended_total{state="dead"} offset 10m)
              and on (cluster, namespace, job, instance) (taskraft_start_time_seconds offset 10m or taskraft_start_time_seconds > time() - 600)
            )
            or increase(taskraft_tasks_ended_total{state="dead"}[10m])
          ) > 10
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Tasks are failing permanently in queue {{ $labels.queue }}"
          description: "{{ $value | printf \"%.0f\" }} tasks entered the dead-letter queue in 10 minutes. Run taskraft dead groups --queue {{ $labels.queue }} to see the errors."
      - alert: TaskraftStepsFail
        # A step under a retry policy can fail for hours before its task is DEAD.
        expr: |
          sum by (cluster, namespace, queue) (increase(taskraft_failures_total{of="step"}[10m])) > 10
          and sum by (cluster, namespace, queue) (increase(taskraft_failures_total{of="step"}[10m]))
            > sum by (cluster, namespace, queue) (increase(taskraft_tasks_ended_total{state="succeeded"}[10m]) or 0 * taskraft_failures_total)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Workflow steps keep failing in queue {{ $labels.queue }}"
          description: "{{ $value | printf \"%.0f\" }} tries failed in 10 minutes, which is more than the tasks that succeeded. The dashboard's Errors page names the steps."
      - alert: TaskraftWorkersVanish
        expr: sum by (cluster, namespace) (increase(taskraft_sessions_expired_total[10m])) > 5
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Taskraft workers are missing heartbeats"
          description: "{{ $value }} worker sessions expired in 10 minutes. Look for worker crashes or a network partition."
      - alert: TaskraftOverloaded
        expr: sum by (cluster, namespace) (rate(taskraft_proposals_overloaded_total[5m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Taskraft is overloaded"
          description: "The leader is rejecting calls because writes arrive faster than it can commit them."
      - alert: TaskraftLogLinesDropped
        expr: increase(taskraft_log_lines_dropped_total[10m]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "A Taskraft master is dropping log lines"
          description: "The standard error of {{ $labels.instance }} is blocked or closed. Check the log collector."
