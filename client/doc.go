// Package client submits (enqueues) tasks to a Taskraft cluster and manages them.
//
//	c, err := client.New(client.Config{Masters: []string{"127.0.0.1:7400"}})
//	…
//	r, err := c.Submit(ctx, client.Task{Queue: "mail", Kind: "send", Payload: msg})
//	t, err := c.Wait(ctx, r.ID)
//
// # Failover and retries
//
// A [Client] discovers the leader and follows it across failovers. It retries every call until it
// gets a response or the context is done. A retried call never takes effect twice: each Client has
// a random id and numbers its calls, and the masters store the outcomes until the Client
// acknowledges them. Unless you set [Config.CallTimeout], the context is the only timeout, except
// that a mutating call is retried for at most ten minutes.
//
// To retry a submit safely from another process, or after [ErrUncertain], set an idempotency key in
// Task.RequestID.
//
// # Submitting many tasks
//
// [Client.RunAll] submits the tasks of an iterator and iterates over their results.
// [Client.SubmitAsync] returns a [Handle] immediately. Both combine many submits into few calls,
// and receive all results over one stream.
//
// # Multiple clusters
//
// A cluster map assigns queues to clusters, and [OpenClusters] reads it:
//
//	clusters, err := client.OpenClusters(os.Getenv("TASKRAFT_CLUSTERS"), client.DefaultConfig())
//	c := clusters.For("mail")
//
// # Errors
//
//	ErrNoLeader    no leader was reached in time; nothing was changed
//	ErrNotTrusted  authentication failed
//	ErrNotAllowed  the token lacks the permission for this call
//	ErrUncertain   the call may or may not have taken effect, now or later
//	*Error         the masters rejected the call: see Code, Reason (package rpc/reason) and Fields
//	*EndedError    a task finished without success: ErrDead or ErrCancelled
//	context errors the context is done
//
// A timeout can match both a context error and ErrUncertain, so test for ErrUncertain first. If
// only the context error matches, nothing was changed.
package client

// Source files:
//
//	config.go          configuration
//	client.go          New and Close, and the retry loops of reads and mutating calls
//	call_numbers.go    numbering of mutating calls, for deduplication
//	clusters.go        one Client for each cluster of a cluster map
//	submit.go          Submit
//	submit_batcher.go  combining concurrent submits into few calls
//	resume_barrier.go  delaying the batcher's next call until its callers have resumed
//	handle.go          SubmitAsync and Handle
//	runall.go          RunAll, TryAll and WaitAll
//	watch.go           the shared stream that reports finished tasks
//	follow.go          streaming one task's states, progress and output
//	value.go           values that workflows publish
//	ask.go             requests that workflows answer
//	blob_upload.go     uploading large payloads
//	blob_download.go   downloading the large values of task records
//	blob_limits.go     the cluster's limits for large values
//	events.go          the event log
//	errors.go          error types, and conversion from gRPC errors
//	ended.go           errors for tasks that finished without success
//	check.go           client-side validation
//	tasks.go, batches.go, queues.go, schedules.go, cluster.go …  the other calls, by subject
