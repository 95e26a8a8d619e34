// Package fsm is the replicated state machine, which holds all tasks, queues, workers and
// schedules. Given the same entries in the same order, the Machine of every master holds the same
// state, returns the same results and writes the same snapshot, byte for byte.
//
// # Determinism
//
// This package does no I/O, reads no clock, starts no goroutines, takes no locks, draws no random
// numbers and uses no floating-point arithmetic. It never lets the order of a Go map influence a
// result (C4). Such inputs come from outside instead. The time is that of the entry, which the
// leader sets and which never goes backwards. Jitter is a hash of the task id and the attempt. The
// caller holds the only lock.
//
// io.Reader and io.Writer appear only in snapshots and in Spill, which returns the bytes that it
// was given, and provides a second goroutine for a restore. A test in the repository checks the
// imports of this package and of the packages below it.
//
// Apply returns no errors. A rejection is an Outcome, which is a result like any other, and a
// programming error panics. Effects leave Apply as data: a Result for the caller of each command,
// and Events for the dispatcher.
//
// # Entries
//
// An entry consists of a header with a frozen layout (format, feature level, proposer's term and
// time), and of commands. If the header's term differs from the entry's Raft term, a deposed leader
// has written the entry, and it has no effect. Otherwise the commands are applied in the order in
// which they appear. The proposer sorts them so that one entry does as much as possible:
//
//	session changes                      a session that ends frees tasks and slots
//	complete, fail, release, cancel      free slots
//	tick                                 makes due tasks ready
//	submit, retry, fire, settings, …     add ready tasks
//	assign                               gives tasks to sessions
//
// DecodeEntry rejects an entry that contains anything unknown, even in a nested field. A command
// that a master understood only in part would make the states diverge.
//
// Each task that is submitted, completed, failed, released, cancelled, retried or assigned counts
// as one transition, or as two if a rejected report also takes it out of STOPPING. An entry has a
// budget of MaxTransitions for assignments, ticks and the ends of sessions. Work that exceeds the
// budget stays due, and later ticks continue it. This applies to the tasks of a session that has
// ended (Session.Ending), the deferred tasks of batches, cancelled batches, the dependents of a
// finished parent, bulk retries, sweeps, cascades over child tasks, and the repositioning of retained
// records. The items that a command lists explicitly are always processed. The expiry of request
// ids has a separate budget.
//
// # The state
//
// The primary tables are copy-on-write. Tasks and request ids are in packed stores. Queues,
// sessions, workers, clients, members and schedules are in B-trees. Snapshot copies them in
// constant time, and the copy can be written while later entries are applied.
//
// A stored *Task is immutable. An update changes a shallow copy, which is called a draft, and
// stores the draft in place of the old task. The records of queues, sessions, workers and clients
// are modified in place during the epoch that created them. A snapshot starts a new epoch, after
// which the first change to a record copies it.
//
// Such a record has two types. For example, queueRecord is the part that snapshots share, and
// queueState adds the in-memory indexes. Indexes, such as ready lists, due times, the tasks that a
// session holds, the retention order and counters, are derived from the records. Machine.reindex
// updates them, they are never copied, and Restore rebuilds them.
//
// # Layers and subjects
//
// This package contains the rules. The data structures are in the packages below internal, which
// ARCHITECTURE.md lists. The alias files re-export their names for callers.
//
// The state of each subject, such as batchTable or sessionTable, is one type and one field of
// Machine. That type has no access to the Machine, so a rule that spans subjects is a method of
// Machine. A subject implements as many of these methods as it needs:
//
//	method          called by
//	snapshot        Machine.Snapshot; the copy writes itself in Snapshot.write
//	loadMeta, load  snapshotLoader
//	addToHash       Machine.Hash
//	hasWork         Machine.HasPendingWork
//	nextDeadline    Machine.NextDueSparing
//	indexTask       Machine.reindex
//
// These calls are written out, because snapshot records, hashes and ticks each have a different
// order, and all of those orders are frozen. Queues are not a subject, because choosing the next
// task needs queues, sessions and the entry's time together.
//
// If a command differs substantially between feature levels, it branches once. A file that is named
// for the old level, such as task_steps_level3.go, contains the old behaviour.
//
// # Callers
//
// A command may carry the token of its caller. Whether the token permits the command was decided
// before the command was proposed, for one revision of the token. The state machine rejects the
// command if the token has changed since. The state machine itself decides which token owns a
// worker, a batch or a task, and closes the sessions whose token has lost the work role. A command
// without a token may do everything.
//
// # Files
//
// The name of each file starts with its subject.
//
//	machine.go       the Machine type, Apply, and the dispatch of commands to functions
//	lifecycle*       every change of a task's state; lifecycle.go has a table of these changes
//
//	alias_*          the exported names of the packages below
//	machine_*        results and events, limits, shares of limits (shared_limits), ticks,
//	                 stored results of repeated calls (calls)
//	task_*           submit, reports on attempts (attempt, handback), cancel, bulk cancel (sweep),
//	                 retry of dead tasks (dead), delete; parents, follow-ups, request ids,
//	                 unique keys and length limits (unique); workflow histories (steps);
//	                 changes of waiting tasks (update), debounce (replace),
//	                 retries and moves (reentry), retries of archived tasks (reload);
//	                 child tasks (calls, cascade, fanout, deferral)
//	queue_*          dispatch (assign, choose, heads), ready lists (pool, class, keys),
//	                 order per key, fair sharing, rate limits, settings,
//	                 backpressure (capacity, growth, starts), retention,
//	                 how long a finished task is readable (lifetime)
//	archive_*        which tasks and blobs are archived, and erasures
//	batch_*          batches, and their staging in chunks
//	blob_*           large values and their uploads
//	broadcast_*      tasks that every matching worker runs, and their targets
//	worker_*         workers, their sessions, capabilities and resources, polls,
//	                 addresses that the leader dials (push)
//	token_*          setting and removing tokens, expiry, issuers, logins,
//	                 the permissions of a command's caller (caller)
//	schedule_*       schedules, and the tasks that their fire times create (fire)
//	state_*          formats of packed items, spilling and repair; indexes, the state hash,
//	                 search and reads
//	snapshot_*       the format, writing, reading and verification;
//	                 restoring into another cluster (rebase)
package fsm
