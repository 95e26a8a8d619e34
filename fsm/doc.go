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
// This package contains the rules. The data structures are in the packages below internal, each of
// which imports only packages further down. The alias files re-export their names for callers.
//
//	search                the index of tasks by state, kind, worker and label; filters
//	logcodec              the encoding of entries, and the feature level of each field
//	record                a task: its fields, workflow history, sizes, hash and encodings
//	tokens                tokens, identity providers, and the tombstones of removed tokens
//	packed                a copy-on-write store of blocks, which knows nothing of tasks
//	base, index, ordered  hashing, time, sets of ids and B-trees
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
// # Queues, keys and schedules
//
// In an ordered queue each concurrency key has a line of task ids, and only the first task of a
// line enters the indexes of dispatch (queue_order.go). A handler's hold of a queue or key is a
// rate limit whose next token comes late (queue_hold.go). The limits of a kind come from the open
// sessions, and only their token buckets are stored (kind_limit.go).
//
// Unique keys and idempotency keys belong to the queue and kind of their submit (task_unique.go). A
// task takes most defaults at its submit, but reads its queue's retry policy whenever an attempt
// starts (task_defaults.go).
//
// The leader computes the fire times of schedules, and the state machine decides each of them once.
// Sessions announce the schedules in their workers' code, so the state machine knows when an old
// definition has lost its last worker (schedule_app.go). By default, a fire time takes over the run
// that still waits (schedule_latest.go).
//
// A preview is a dry run, spread over short reads (task_forecast.go). It returns a filter with the
// ids of its tasks, which binds the bulk operation that follows (rpc/task_selection.go).
//
// # Workflows
//
// When a task with a kept handler wakes, it is reserved for that handler's worker for a moment, and
// its assignment has only the new steps (task_kept.go). A handler that may have unfinished work
// outside steps is suspended with a timer, which its worker cancels once that work has had its
// time. A settled task therefore wakes only for an event (task_kept_reports.go).
//
// Published values and answers are steps with a budget of their own. They outlast a restart and a
// success, and a handler never gets them back (task_values.go). To ask is to send a signal, and to
// wait for the answer with its request id. A request by unique key is also an idempotency key, so
// its repeat cannot start a second task (task_ask.go). A request's outcome stays with its signal. A
// task that succeeds passes the unreceived signals of signal-with-start to a successor, in the same
// entry (task_signal_successor.go).
//
// An open saga is a wait for a reserved signal. A cancellation records that signal instead of
// finishing the task, and a last run compensates (task_compensation.go). A compensation follows
// only from a recorded success, so a saga lets its running children finish
// (task_spared_children.go), and repeats work that was cut off (task_cut_off.go).
//
// A manual retry drops only failures that no effect has followed, and resumes the same child tasks
// (task_steps_redo.go). A history owns the results of its child tasks (task_calls_results.go).
// Other results are not copied from task to task. Instead, retention keeps a record while another
// task can read it (task_inputs.go). An input that was evicted before a retry is read from the
// archive (rpc/task_inputs.go).
//
// When a parent finishes, moves, or starts after a retry, each child is reconciled: the state
// machine compares it with the parent, and cancels or resumes it (task_cascade.go). Pending
// reconciliations are part of the state, and continue over as many entries as they need.
//
// # Blobs
//
// A blob exists while a task or an attempt owns it, or until a deadline (blob.go). It is charged to
// their queues, each of which has a share of the room (blob_share.go). Limits, retention and
// spilling all start from Task.Weight, so they treat inline and large values alike.
//
// # Callers
//
// A command may carry the token of its caller. Whether the token permits the command was decided
// before the command was proposed, for one revision of the token. The state machine rejects the
// command if the token has changed since. The state machine itself decides which token owns a
// worker, a batch or a task, and closes the sessions whose token has lost the work role. A command
// without a token may do everything.
//
// A person's roles are always computed from the issuer's rules, in the entry that changes either.
// Each rule and bound subject records whether its * is a wildcard, so an upgrade never changes what
// it grants.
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
//	kind_*           the limits that sessions announce for their kinds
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
