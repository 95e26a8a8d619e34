// Package client submits tasks to a Taskraft cluster and manages them.
//
//	c, err := client.New(client.Config{Masters: []string{"127.0.0.1:7400"}})
//	…
//	r, err := c.Submit(ctx, client.Task{Queue: "mail", Kind: "send", Payload: msg})
//	t, err := c.Wait(ctx, r.ID)
//
// A Client finds the leader and follows it. Every call is repeated until it is
// answered or its context ends, and never takes effect twice: each Client has a
// random id and numbers its calls, and the task table remembers the outcomes
// until they are acknowledged. Contexts are the only time limit, except that one
// mutating call is repeated for at most ten minutes.
//
// For many tasks at a time there are RunAll, which submits the tasks of an iterator
// and iterates over their results, and SubmitAsync, which returns a Handle at once.
// Both send many submits in few calls and receive all ends over one stream.
//
// Queues may be in several clusters. A file says in which, and OpenClusters reads it:
//
//	clusters, err := client.OpenClusters(os.Getenv("TASKRAFT_CLUSTERS"), client.DefaultConfig())
//	c := clusters.For("mail")
//
// What an error means:
//
//	ErrNoLeader    no master that leads was found in time: nothing was changed
//	ErrNotTrusted  this program is not let in: its token or key is of no use there
//	ErrNotAllowed  its token has no right to this call
//	ErrUncertain   the call may or may not have taken effect, now or later
//	*Error         the masters' answer: Code, Reason (package rpc/reason), Fields
//	*EndedError    a task ended without success: ErrDead or ErrCancelled
//	context errors the context ended, and nothing was changed
//
// With Task.RequestID a submit can also be repeated by another process, or after
// ErrUncertain, without making a second task.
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
//	events.go         the event log
//	errors.go         what callers see of errors
//	ended.go          tasks that ended without success
//	check.go          what the client checks before a call
//	tasks.go, batches.go, queues.go, schedules.go, cluster.go …  the calls
package client
