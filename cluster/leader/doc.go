// Package leader is what the leading master does for clients and workers: it builds log
// entries, assigns tasks, keeps sessions and answers reads. It knows nothing of Raft:
// the node gives it a replicator and tells it when it leads.
//
//	Engine         one per master; its gate is open while this master leads   engine.go
//	 └ leadership  the state of one term as the leader                        leadership.go
//	    ├ proposer   commands → one log entry at a time → results             proposer.go, inbox.go, linger.go,
//	    │                                                                     entrybuilder.go, inflight.go, chunklane.go
//	    ├ dispatch   which consumer is to get tasks of which queue            dispatch.go, plan.go, consumer.go, deliver.go
//	    ├ sessions   attached workers, and whether they are alive             session.go, attach.go, contact.go
//	    │  ├ streams   a connection with everything for its worker            stream.go, outbox.go, report.go, attemptset.go
//	    │  ├ polls     unary requests for tasks                               poll.go, pollbatch.go
//	    │  └ push      workers that the leader calls                          push.go, pushlink.go
//	    ├ reads      linearizable reads in shared rounds                      read.go
//	    ├ live       progress and output of running attempts, in memory only  live.go, follow.go
//	    ├ scheduler  proposes the tasks of schedules that are due             scheduler.go
//	    └ timers     deadlines of sessions, timeouts of tasks, the clock      timers.go, clockwatch.go
//
// Every call is made for the holder of a token, or for somebody without one: token.go.
//
// Calls that wait for a task or a batch are in wait.go, waitbatch.go and watch.go; what
// is counted and traced is in counters.go, latencies.go and traceevent.go.
//
// # An entry
//
//	caller ─► inbox ─► proposer ─► replicator.Append ─► applied ─► result to the caller
//	                     ▲                                  │
//	                     └── assignments planned for free slots ◄─┘
//
// Locks are taken in the order State.mu, leadership.mu, then any of the small ones.
package leader
