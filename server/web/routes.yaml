# The routes of the HTTP API: which method and path is which rpc. From it and the
# .proto files, scripts/generate.sh makes server/web/gateway and server/web/api/openapi.json.
#
# An answer about one thing is that thing; where it stands in the log is in the
# headers. {id}:verb is something that is done to it. A bidirectional stream is a
# WebSocket, and also needs a row in server/web/api/websocket.go.
type: google.api.Service
config_version: 3
http:
  rules:
    # Tasks
    - selector: taskraft.v1.TaskService.SubmitTask
      post: /v1/tasks
      body: task
      additional_bindings:
        - post: /tasks
          body: task
    - selector: taskraft.v1.TaskService.SubmitTasks
      post: /v1/tasks:batch
      body: "*"
    - selector: taskraft.v1.TaskService.GetTask
      get: /v1/tasks/{id}
      response_body: task
      additional_bindings:
        - get: /v1/tasks:find
          response_body: task
        - get: /tasks/{id}
          response_body: task
    - selector: taskraft.v1.TaskService.ListTasks
      get: /v1/tasks
    - selector: taskraft.v1.TaskService.CancelTask
      post: /v1/tasks/{id}:cancel
      body: "*"
    - selector: taskraft.v1.TaskService.CancelTasks
      post: /v1/tasks:cancel
      body: "*"
    - selector: taskraft.v1.TaskService.GetSweep
      get: /v1/sweeps/{id}
      response_body: sweep
    - selector: taskraft.v1.TaskService.KillTask
      post: /v1/tasks/{id}:kill
      body: "*"
    - selector: taskraft.v1.TaskService.RetryTask
      post: /v1/tasks/{id}:retry
      body: "*"
      response_body: task
    - selector: taskraft.v1.TaskService.RetryTasks
      post: /v1/tasks:retry
      body: "*"
    - selector: taskraft.v1.TaskService.UpdateTask
      patch: /v1/tasks/{id}
      body: changes
      response_body: task
    - selector: taskraft.v1.TaskService.UpdateTasks
      post: /v1/tasks:update
      body: "*"
    - selector: taskraft.v1.TaskService.PreviewTasks
      post: /v1/tasks:preview
      body: "*"
    - selector: taskraft.v1.TaskService.DeleteTask
      delete: /v1/tasks/{id}
    - selector: taskraft.v1.TaskService.ChangeTasks
      post: /v1/tasks:change
      body: "*"
    - selector: taskraft.v1.TaskService.ForgetRequests
      post: /v1/requests:forget
      body: "*"
    - selector: taskraft.v1.TaskService.WaitTask
      get: /v1/tasks/{id}:wait
      response_body: task
    - selector: taskraft.v1.TaskService.FollowTask
      get: /v1/tasks/{id}:follow
    - selector: taskraft.v1.TaskService.ReadOutput
      get: /v1/tasks/{id}/output
    - selector: taskraft.v1.TaskService.SearchOutput
      get: /v1/output:search
    - selector: taskraft.v1.TaskService.WatchTasks
      get: /v1/tasks:watch

    - selector: taskraft.v1.TaskService.SignalTask
      post: /v1/tasks/{id}:signal
      body: "*"
      additional_bindings:
        - post: /v1/tasks:signal
          body: "*"
    - selector: taskraft.v1.TaskService.AskTask
      post: /v1/tasks/{id}:ask
      body: "*"
      additional_bindings:
        - post: /v1/tasks:ask
          body: "*"
    - selector: taskraft.v1.TaskService.GetValue
      get: /v1/tasks/{id}:value
      additional_bindings:
        - get: /v1/tasks:value
    - selector: taskraft.v1.TaskService.ListInputs
      get: /v1/tasks/{id}/inputs

    - selector: taskraft.v1.TaskService.GetBroadcast
      get: /v1/broadcasts/{id}

    # Tokens
    - selector: taskraft.v1.TokenService.CreateToken
      post: /v1/tokens
      body: "*"
    - selector: taskraft.v1.TokenService.ListTokens
      get: /v1/tokens
    - selector: taskraft.v1.TokenService.UpdateToken
      patch: /v1/tokens/{name}
      body: "*"
    - selector: taskraft.v1.TokenService.RenewToken
      post: /v1/tokens/{name}:renew
      body: "*"
    - selector: taskraft.v1.TokenService.RemoveToken
      delete: /v1/tokens/{name}
    - selector: taskraft.v1.TokenService.WhoAmI
      get: /v1/whoami
    - selector: taskraft.v1.TokenService.SetIssuer
      patch: /v1/issuers/{name}
      body: "*"
    - selector: taskraft.v1.TokenService.SetIssuerRule
      post: /v1/issuers/{name}:allow
      body: "*"
    - selector: taskraft.v1.TokenService.RemoveIssuer
      delete: /v1/issuers/{name}
    - selector: taskraft.v1.TokenService.ListIssuers
      get: /v1/issuers

    # Workers that pull
    - selector: taskraft.v1.WorkerService.Work
      get: /v1/workers:work
    - selector: taskraft.v1.WorkerService.RequestTask
      post: /v1/workers/{worker_id}:poll
      body: "*"
    - selector: taskraft.v1.WorkerService.CompleteTask
      post: /v1/workers/{worker_id}:complete
      body: "*"
    - selector: taskraft.v1.WorkerService.ReportTasks
      post: /v1/workers/{worker_id}:report
      body: "*"
    - selector: taskraft.v1.WorkerService.RecordSteps
      post: /v1/workers/{worker_id}:steps
      body: "*"
    - selector: taskraft.v1.WorkerService.WriteOutput
      post: /v1/workers/{worker_id}:output
      body: "*"
    - selector: taskraft.v1.WorkerService.StartWaits
      post: /v1/workers/{worker_id}:waits
      body: "*"
    - selector: taskraft.v1.WorkerService.ReportHandlers
      post: /v1/workers/{worker_id}:handlers
      body: "*"
    - selector: taskraft.v1.WorkerService.FailTask
      post: /v1/workers/{worker_id}:fail
      body: "*"
    - selector: taskraft.v1.WorkerService.Heartbeat
      post: /v1/workers/{worker_id}:heartbeat
      body: "*"

    # Workers, to look after them
    - selector: taskraft.v1.WorkerService.ListWorkers
      get: /v1/workers
    - selector: taskraft.v1.WorkerService.GetWorker
      get: /v1/workers/{worker_id}
      response_body: worker
    - selector: taskraft.v1.WorkerService.AddWorker
      post: /v1/workers
      body: "*"
    - selector: taskraft.v1.WorkerService.DrainWorker
      post: /v1/workers/{worker_id}:drain
      body: "*"
      response_body: worker
    - selector: taskraft.v1.WorkerService.RemoveWorker
      delete: /v1/workers/{worker_id}

    # Queues
    - selector: taskraft.v1.QueueService.ListQueues
      get: /v1/queues
    - selector: taskraft.v1.QueueService.GetQueue
      get: /v1/queues/{name}
      response_body: queue
    - selector: taskraft.v1.QueueService.ListKinds
      get: /v1/kinds
    - selector: taskraft.v1.QueueService.UpdateQueue
      patch: /v1/queues/{name}
      body: settings
      response_body: queue
    - selector: taskraft.v1.QueueService.PauseQueue
      post: /v1/queues/{name}:pause
      body: "*"
      response_body: queue
    - selector: taskraft.v1.QueueService.ResumeQueue
      post: /v1/queues/{name}:resume
      body: "*"
      response_body: queue

    - selector: taskraft.v1.QueueService.PurgeQueue
      post: /v1/queues/{name}:purge
      body: "*"
    - selector: taskraft.v1.QueueService.DeleteQueue
      delete: /v1/queues/{name}

    # Batches
    - selector: taskraft.v1.BatchService.SubmitBatch
      post: /v1/batches
      body: "*"
    - selector: taskraft.v1.BatchService.GetBatch
      get: /v1/batches/{id}
      response_body: batch
    - selector: taskraft.v1.BatchService.ListBatches
      get: /v1/batches
    - selector: taskraft.v1.BatchService.WaitBatch
      get: /v1/batches/{id}:wait
      response_body: batch
    - selector: taskraft.v1.BatchService.CancelBatch
      post: /v1/batches/{id}:cancel
      body: "*"

    # Dead letters
    - selector: taskraft.v1.DeadService.ListDead
      get: /v1/dead
    - selector: taskraft.v1.DeadService.ListDeadGroups
      get: /v1/dead/groups
    - selector: taskraft.v1.DeadService.RetryDead
      post: /v1/dead:retry
      body: "*"

    # Schedules
    - selector: taskraft.v1.ScheduleService.ListSchedules
      get: /v1/schedules
    - selector: taskraft.v1.ScheduleService.GetSchedule
      get: /v1/schedules/{name}
      response_body: schedule
    - selector: taskraft.v1.ScheduleService.CreateSchedule
      post: /v1/schedules
      body: "*"
    - selector: taskraft.v1.ScheduleService.CheckDeclarations
      post: /v1/schedules:check
      body: "*"
    - selector: taskraft.v1.ScheduleService.PauseSchedule
      post: /v1/schedules/{name}:pause
      body: "*"
      response_body: schedule
    - selector: taskraft.v1.ScheduleService.ResumeSchedule
      post: /v1/schedules/{name}:resume
      body: "*"
      response_body: schedule
    - selector: taskraft.v1.ScheduleService.TriggerSchedule
      post: /v1/schedules/{name}:trigger
      body: "*"
    - selector: taskraft.v1.ScheduleService.BackfillSchedule
      post: /v1/schedules/{name}:backfill
      body: "*"
    - selector: taskraft.v1.ScheduleService.DeleteSchedule
      delete: /v1/schedules/{name}

    # Events
    - selector: taskraft.v1.EventService.ListEvents
      get: /v1/events
    - selector: taskraft.v1.EventService.WatchEvents
      get: /v1/events:watch

    # The cluster
    - selector: taskraft.v1.ClusterService.GetStatus
      get: /v1/cluster/status
    - selector: taskraft.v1.ClusterService.ListMembers
      get: /v1/cluster/members
    - selector: taskraft.v1.ClusterService.AddMember
      post: /v1/cluster/members
      body: "*"
    - selector: taskraft.v1.ClusterService.RemoveMember
      delete: /v1/cluster/members/{name}
    - selector: taskraft.v1.ClusterService.TransferLeadership
      post: /v1/cluster:transfer
      body: "*"
    - selector: taskraft.v1.ClusterService.Finalize
      post: /v1/cluster:finalize
      body: "*"
    - selector: taskraft.v1.ClusterService.SetLock
      post: /v1/cluster:lock
      body: "*"
    - selector: taskraft.v1.ClusterService.SetRetention
      post: /v1/cluster:retention
      body: "*"
    - selector: taskraft.v1.ClusterService.SetArchive
      post: /v1/cluster:archive
      body: "*"
    - selector: taskraft.v1.ClusterService.ResumeCluster
      post: /v1/cluster:resume
      body: "*"
    - selector: taskraft.v1.ClusterService.Compact
      post: /v1/cluster:compact
      body: "*"
    - selector: taskraft.v1.ClusterService.WatchLeader
      get: /v1/cluster/leader:watch
    - selector: taskraft.v1.ClusterService.Tunnel
      get: /v1/cluster:tunnel
    - selector: taskraft.v1.ClusterService.GetStateDigest
      get: /v1/cluster/digest
    - selector: taskraft.v1.ClusterService.GetStateHash
      get: /v1/cluster/hash

    # Blobs. server/web/api/blob.go serves the two streams as raw bytes.
    - selector: taskraft.v1.BlobService.UploadBlob
      post: /v1/blobs
      body: "*"
    - selector: taskraft.v1.BlobService.PrepareUpload
      post: /v1/blobs:prepare
      body: upload
    - selector: taskraft.v1.BlobService.DownloadBlob
      get: /v1/tasks/{id}/blobs/{blob}
    - selector: taskraft.v1.BlobService.ReleaseAttachments
      post: /v1/attachments:release
      body: "*"
