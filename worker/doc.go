// Package worker runs the tasks of a Taskraft cluster.
//
//	err := worker.Run(ctx, worker.Config{
//		Masters:  []string{"127.0.0.1:7400"},
//		ID:       "mail-1",
//		Queues:   []worker.Queue{{Name: "mail"}},
//		Slots:    8,
//		Handlers: map[string]worker.Handler{"send": send},
//	})
//
// [Run] blocks until ctx is done, and then shuts down gracefully. Execution is at least once, so a
// handler with side effects should be idempotent, or should pass the fencing token Task.Fence to
// the systems that it changes. Package task provides typed handlers.
//
// # Errors and retries
//
// A handler's error determines what happens to the task:
//
//	nil                 the task succeeds with the Result
//	Permanent(err)      the task is DEAD, without a retry
//	RetryAfter(err, d)  the attempt fails, and the task is retried after d
//	Snooze(d)           the task runs again after d, without using an attempt
//	HoldQueue(d)        like Snooze, and no other task of the queue starts meanwhile
//	HoldKey(d)          like Snooze, and no other task of its concurrency key starts meanwhile
//	CannotRun(err)      the task is released to another worker
//	Outage(err)         the task is released, and this worker pauses because a service that
//	                    all tasks need is down
//	Unwell(err)         the task is released, and this worker pauses because it is short
//	                    of memory, processes, file descriptors or disk space
//	any other error     the attempt fails, and the task is retried after its backoff; after
//	                    ErrDraining or ErrLost it is released without using an attempt
//	a panic             the attempt fails, with a trimmed stack trace
//
// A panic in a goroutine that a handler has started crashes the process, as in any Go program.
//
// # Timeouts and cancellation
//
// A handler's context is cancelled when its attempt times out or becomes invalid, or when the
// worker shuts down. context.Cause returns [ErrTimedOut], [ErrCancelled], [ErrLost] or
// [ErrDraining]. In a queue with self-fencing, the context is also cancelled, with [ErrSelfFenced],
// if the worker cannot reach any master and the task could soon start elsewhere.
//
// After a timeout, the task's retry waits for the handler. A handler that has not returned after as
// long again, between 10 s and an hour, counts as hung, and its task is retried. See [Handler] for
// when a late success counts.
//
// A handler that does not return after its context is done keeps its slot. The worker reports this
// to the masters, and releases any assignment that finds no free slot, so other tasks lose neither
// time nor attempts. Only a restart frees such a stuck slot: Config.ExitWhenStuck makes Run return
// [ErrHandlerStuck], and Config.HealthAddr and [Probe] provide liveness and readiness probes.
//
// # Workflows, progress and middleware
//
// Register a workflow with [Workflow], and run its branches with [NewGroup] and [Await].
// [Step] records durable steps, so that a retried handler resumes where the earlier attempt
// stopped. [Sleep], [WaitSignal] and [CallTask] wait without occupying a slot. Each wait is also
// available as a [Future], and [Select] and [All] combine futures. [Saga] undoes steps, and
// [Inputs] reads the results of earlier tasks.
//
// [Progress] and [Output] report progress and live output, which `taskraft task logs -f` follows.
// [TaskOf] returns the task from any context derived from the handler's. [Middleware] such as
// [Recover], [Log], [Timeout] and [RetryIf] wraps every handler. A [Limit] throttles a kind across all
// workers. Broadcasts run one at a time, and do not take a slot. [Collect] passes the items of many
// tasks to one call, such as a bulk insert.
//
// # Failover
//
// Run holds one stream to the leader, and reconnects after a failover. Assignments, results and
// heartbeats are sent in batches. Handlers run in a bounded pool of goroutines, and are not
// interrupted when a master dies. The worker retains each result until a master has acknowledged
// it, and resends it on the next stream.
//
//	stream ──assignments──▶ attempts ──queue──▶ pool (Slots goroutines) ──▶ handler
//	   ▲                      │ ▲                                             │
//	   └──────reports─────────┘ └─────────────── report ◀─────────────────────┘
package worker
