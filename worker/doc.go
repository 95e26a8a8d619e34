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
//	ErrParked           the task is suspended until one of its waits has ended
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
// A handler that does not return after its context is done keeps its slot. The worker reports this
// to the masters, and releases any assignment that finds no free slot, so other tasks lose neither
// time nor attempts.
//
// # Workflows, progress and middleware
//
// [Step] records durable steps, so that a retried handler resumes where the earlier attempt
// stopped. [Sleep], [WaitSignal] and [CallTask] wait without a slot, and a [Future] with [Select]
// and [All] combines such waits. [Saga] undoes steps, and [Inputs] reads the results of earlier
// tasks.
//
// [Progress] and [Output] report progress and live output, which `taskraft task logs -f`
// follows. [TaskOf] returns the task from any context derived from the handler's. [Middleware] such
// as [Recover], [Log] and [Timeout] wraps every handler. Broadcasts run one at a time, and do not
// take a slot.
//
// # Failover
//
// Run holds one stream to the leader, and reconnects after a failover. Assignments, results and
// heartbeats are sent in batches. Handlers run in a bounded pool of goroutines, and are not
// interrupted when a master dies. Each result is kept until a master has acknowledged it, and is
// resent on the next stream.
//
//	stream ──assignments──▶ table ──queue──▶ pool (Slots goroutines) ──▶ handler
//	   ▲                      │ ▲                                          │
//	   └──────reports─────────┘ └────────────── report ◀───────────────────┘
//
// # Source files
//
//	config.go         what to run, checked
//	task.go           what a handler gets and returns
//	steps.go          steps that no attempt does again
//	steppolicy.go     their retries and timeouts
//	failedsteps.go    the one that has failed an attempt
//	saga.go           their compensation
//	marker.go         the steps that the worker adds by itself
//	history.go        the steps and waits of earlier attempts, and their limits
//	future.go         waits
//	select.go         the choice among them
//	order.go          the order in which goroutines get results
//	sleep.go          timers
//	signal.go         signals
//	request.go        signals that the handler answers
//	publish.go        values that it publishes
//	runningsteps.go   the steps that heartbeats report
//	call.go           child tasks
//	callmatch.go      child tasks whose inputs have changed places
//	callcheck.go      mixed-up and forgotten child tasks
//	idle.go           when a handler only waits
//	drop.go           how it then unwinds
//	rerun.go          more time for its slow goroutines
//	suspend.go        how the masters learn of waits
//	kept.go           a handler that outlives its attempts
//	keptset.go        all of them
//	keptreports.go    what the masters learn of them
//	restart.go        continuing with an empty history
//	replay.go         testing a handler against an exported history
//	replaysignals.go  the signals that it no longer asks for
//	rehearsal.go      what then stands in for the masters
//	inputs.go         the tasks that came before
//	blob_values.go    which results and payloads become blobs
//	blob_upload.go    their uploads, which wait for room
//	blob_download.go  downloads for a handler
//	attachments.go    further blobs of a task
//	level.go          whether the cluster has these features
//	sealer.go         steps that masters cannot read
//	recorder.go       how they are recorded
//	handback.go       errors that hand a task back, and why
//	middleware.go     what wraps a handler
//	context.go        a handler's context, made only when it is used
//	progress.go       progress and output, as handlers report them
//	report.go         from a handler's return to a message
//	clusters.go       one worker for each of several clusters
//	shares.go         how they share the slots
//	share.go          what one of them has to do for that
//	run.go            Run: streams one after another, and the end
//	stream.go         one stream: attach, receive, watch for silence
//	send.go           one stream: reports, heartbeats and output
//	serve.go          instead of streams, for push workers: the leader's calls
//	pushport.go       who may make them
//	pushrights.go     whether the worker's token still may work
//	table.go          the attempts whose outcome was not seen
//	pool.go           the goroutines that run them
//	slotwait.go       assignments that find no slot
//	stuck.go          handlers that do not return
//	pause.go          a worker that is unwell
//	slotstate.go      what the masters learn of all that
//	drain.go          how they end when the worker stops
//	selffence.go      how long they may run without an answer, in queues with self_fence
//	tracing.go        their spans
//	attemptoutput.go  output and progress of one attempt
//	outputbuffer.go   the output of all attempts: fair, within bounds
//	upload.go         output that the masters acknowledge; backpressure
//	uploader.go       the calls that carry it
//	reupload.go       repeating uploaded output for a new leader
package worker
