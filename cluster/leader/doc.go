// Package leader implements the duties of the leader toward clients and workers: it builds log
// entries, assigns tasks, tracks sessions and serves reads. It does not import Raft. The node
// supplies a replicator, and notifies the [Engine] when this master gains or loses leadership.
//
//	Engine         one per master; serves only as the leader    engine.go
//	 └ leadership  the state of one term as the leader          leadership.go
//	    ├ proposer   batches commands into log entries          proposer.go, inbox.go, linger.go,
//	    │                                                       entrybuilder.go, inflight.go,
//	    │                                                       chunklane.go
//	    ├ dispatch   matches free slots with ready tasks        dispatch.go, plan.go,
//	    │                                                       consumer.go, broadcast.go
//	    ├ sessions   attached workers and their liveness        session.go, attach.go, contact.go
//	    │  ├ streams   bidirectional worker connections         stream.go, outbox.go, report.go,
//	    │  │                                                    attemptset.go, unconfirmed.go
//	    │  ├ polls     unary requests for tasks                 poll.go, pollbatch.go
//	    │  └ push      workers that the leader calls            push.go, pushlink.go, pushfailure.go
//	    ├ reads      linearizable reads in shared rounds        read.go
//	    ├ live       in-memory progress and output of attempts  live.go, follow.go
//	    ├ scheduler  proposes the tasks of due schedules        scheduler.go
//	    └ timers     session expiry, task timeouts, the clock   timers.go, clockwatch.go
//
// The context of a call carries the caller's token, if the caller has one (token.go). Calls that
// wait for a task or a batch are in wait.go, waitbatch.go and watch.go. Metrics and tracing are in
// counters.go, latencies.go and traceevent.go.
//
// # The path of an entry
//
//	caller ─► inbox ─► proposer ─► replicator.Append ─► applied ─► result to the caller
//	                     ▲                                       │
//	                     └── assignments planned for free slots ◄┘
//
// The proposer puts everything that arrives while earlier entries are in flight into one entry. If
// recent callers came straight back with another call, the next entry lingers for up to 3 ms, so
// that they share one fsync (linger.go).
//
// # Lost assignments
//
// An assignment that is lost, in a dead stream or on the way to a silent worker, is sent again with
// its whole timeout. If it has timed out by then, it counts as a crash instead of a failure
// (fsm/task_attempt_delivery.go). Workers acknowledge only assignments with short timeouts, because
// their sessions expire before the others time out. A worker whose process is blocked says so in its
// heartbeats, and loses the assignments that it has not read (blocked.go).
//
// # Clocks
//
// Cluster time is the time of the state machine, in Unix nanoseconds. The leader stamps it on each
// entry, and it never goes backwards (clock.go). Session time measures the liveness of workers. It
// is monotonic, and stops while this process is paused (session.go).
//
// # Locking
//
// The lock order is State.mu, then leadership.mu, then any other mutex of this package.
package leader
