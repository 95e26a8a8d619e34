// Package transport implements all communication on a master's Raft port.
//
// One TCP listener serves four kinds of connection. Each connection begins with a hello that
// identifies the cluster, the caller, the callee and the caller's process (by its boot id). The
// reply identifies the callee in the same way, and both sides close the connection unless
// everything matches. Raft itself dials addresses and never checks which server responds, so a
// master that was wiped and restarted at its old address could vote for a leader that lacks
// committed entries. With this package, such a master cannot even connect (invariant: no Raft
// traffic without an adopted, matching identity).
//
//	kind      carries                             before Adopt   after Adopt
//	raft      hashicorp/raft's RPCs               rejected       once Raft was called
//	peer      Call / Handle                       rejected       yes
//	watch     nothing (closing it is the signal)  rejected       yes
//	identify  Call / Handle(..., Anyone, ...)     yes            yes
//
// # Usage
//
//	p, err := transport.New(transport.Config{Bind: "127.0.0.1:7401"})
//	transport.Handle(p, transport.Anyone, "identify", n.identify)   // before Listen
//	transport.Handle(p, transport.Members, "confirm-term", n.confirmTerm)
//	err = p.Listen()                     // binds, and serves identify connections
//	err = p.Adopt(clusterID, "n1/7f3a")  // the identity is known, so all kinds are served
//	tr, err := p.Raft(hclogger)          // a raft.Transport for raft.NewRaft
//	err = transport.CheckRaft(tr)        // verifies support for pre-vote and Close
//	tr.Serve(replica)                    // Raft is running, and receives incoming RPCs
//
//	err = p.Call(ctx, transport.Peer{Addr: "127.0.0.1:7411"}, "identify", args, &reply)
//	err = p.Call(ctx, transport.Peer{ID: "n2/55c0", Addr: "127.0.0.1:7411"}, "confirm-term", args, &reply)
//
//	w, err := p.Watch(ctx, leader)       // from here on, the leader's death is detected
//	death, err := w.Wait(ctx)            // a nil error means that the process is dead
//	tr.InjectTimeoutNow(ctx)             // stands for election immediately
//
//	p.Isolate(); err = p.Resume()        // disconnects during a hung write, and returns
//	err = p.Close()                      // stops all goroutines, and waits for them
//
// A dial whose handshake is rejected returns a *RefusedError. The error is also passed to
// Config.OnRefused, because Raft only logs the errors of its dials. The reason Duplicate means that
// another process with this master's identity is alive, and the node must exit.
//
// # Two processes with one identity
//
// A server may receive a hello from a server id that still has connections with another boot id. It
// then requests the identity of the older process, at the address from that process's hello. If the
// older process responds with its own boot id, both are alive, and the new process is rejected as a
// duplicate. Otherwise the older process is gone, for example after a quick restart or a power
// loss. Its connections are then closed, and the new process is accepted.
//
// # Raft's traffic
//
// Heartbeats take the ordinary path through Raft's main loop. With the library's fast path, a
// deposed leader can store a client's entry under its successor's term (hashicorp/raft#695;
// divergence_test.go demonstrates both paths). LeaderLeaseTimeout must therefore equal
// HeartbeatTimeout.
//
// Addresses inside Raft, including those from LeaderWithID, have the form id@host:port. Raft keys
// votes by address, so a vote applies to one incarnation only.
//
// Heartbeats to all followers are sent at the same instant, and a commit index that the followers
// already have is not resent between heartbeats (heartbeat.go, append.go). A snapshot that adds
// nothing is answered by the transport and never reaches Raft, which would discard its log for it
// (install.go).
//
// A follower that is up to date receives entries in a custom format (appendwire.go, sender.go,
// appendserve.go). They are sent while the leader is still writing them, and in batches to the
// followers that are not needed for a quorum (thrifty.go). A follower of an older version gets the
// library's pipeline. A follower that was down receives its entries as soon as it responds to a
// heartbeat (absent.go). CatchingUp reports the followers for which the log must not be compacted
// yet (catchup.go).
//
// # Observed death
//
// A killed process closes its sockets within microseconds, whereas a frozen or unreachable process
// does not. Wait returns a Death only if the watch connection ended with EOF or a reset, and the
// next dial was refused or reached the same server in another process. Everything else is an error,
// and not a death. An isolated master deliberately appears dead to its watchers, so that they elect
// a leader. A frozen or unreachable master can be detected only by its silence, which LastHeard
// measures.
package transport
