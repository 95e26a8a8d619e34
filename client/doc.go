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
// a random id and numbers its calls, and the masters remember the outcomes until the Client
// acknowledges them. The context is the only timeout, except that a mutating call is retried for at
// most ten minutes.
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
//	context errors the context is done; nothing was changed
//
// # Source files
//
//	config.go         configuration
//	client.go         start and end, how reads and changes are made
//	calls.go          call numbers
//	clusters.go       a Client for each of several clusters
//	submit.go         one submit
//	submitbatcher.go  few calls for many submits
//	resuming.go       callers that the next of these calls waits for
//	handle.go         one submit and its task, asynchronously
//	runall.go         many tasks, one iteration over their results
//	watch.go          one stream for the ends of many tasks
//	follow.go         one task's states, progress and output
//	value.go          values that workflows publish
//	ask.go            requests that they answer
//	blob_upload.go    large payloads
//	blob_download.go  large values of records
//	blob_room.go      the cluster's room for them
//	events.go         the event log
//	errors.go         what callers see of errors
//	ended.go          tasks that ended without success
//	check.go          what the client checks before a call
//	tasks.go, batches.go, queues.go, schedules.go, cluster.go …  the calls
package client
