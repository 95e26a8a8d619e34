// Package fsm is the replicated state machine: the table of tasks, queues, workers and schedules.
// Given the same entries in the same order, the Machine of every master holds the same table,
// gives the same results and writes the same snapshot, byte for byte.
//
// # Purity
//
// Nothing here does I/O, reads a clock, starts a goroutine, takes a lock, draws a random number,
// calculates with floats or lets the order of a Go map influence a result (C4). Where something
// like it is needed, it comes from outside: the time is the entry's now, which the leader sets and
// which never goes back; jitter is a hash of task id and attempt; the caller holds the one lock.
// io.Reader and io.Writer appear only in snapshots, and in Spill, which gives back the bytes that it
// got, and lends a restore a second goroutine. A test of the repository checks the list of imports, also
// for the packages below.
//
// Apply returns no errors: a refusal is an Outcome, a result like any other. A programmer's error
// panics. Effects leave Apply as data: a Result per command for the caller, Events for the
// dispatcher.
//
// # An entry
//
// An entry is a frozen header (format, feature level, proposer's term, now) and commands. If the
// header's term is not the Raft term of the entry, a deposed leader wrote it: nothing is done.
// Otherwise the commands are applied one after the other as they are. The proposer sorts them so
// that one entry does as much as possible:
//
//	session changes                      their ends free tasks and slots
//	complete, fail, release, cancel      free slots
//	tick                                 makes ready what is due
//	submit, retry, fire, settings, …     add ready tasks
//	assign                               gives tasks to sessions
//
// DecodeEntry refuses an entry with anything unknown in it, down to nested fields: a command that
// is only partly understood would make the tables differ.
//
// Each submitted, completed, failed, released, cancelled, retried and assigned task is one
// transition (two if a refused report also ends STOPPING). An entry has a budget of MaxTransitions
// for assignments, ticks and ends of sessions. What exceeds it stays due, and the following ticks
// continue it: the tasks of an ended session (Session.Ending), deferred tasks of batches,
// cancelled batches, children of an ended parent, bulk retries, sweeps, cascades over child
// tasks, relistings of kept records. What an entry's own items
// ask for is always done. Expired request ids have a budget of their own.
//
// # The table
//
// Primary tables are copied on write: tasks and request ids in stores, and B-trees of queues,
// sessions, workers, clients, members and schedules. Snapshot copies them in an instant, and the copy
// may be written while later entries are applied. A *Task is frozen: an update copies and replaces
// it. Records of queues, sessions, workers and clients are changed in place by the epoch that
// created them; a snapshot begins a new epoch, after which the first change copies the record.
//
// Each of these has two types: queueRecord is what snapshots share, queueState is the record with
// its indexes in memory. Indexes (ready lists, due times, what a session holds, what retention
// removes next, counters) are functions of the records: Machine.reindex updates them, they are
// never copied, and Restore rebuilds them.
//
// # Layers and subjects
//
// This package has the rules. The data structures are in the packages below internal, which ARCHITECTURE.md lists. The
// alias files give callers their exported names.
//
// The state of each subject, such as batchTable or sessionTable, is one type and one field of Machine. That type has no
// access to the Machine, so a rule that spans subjects is a method of Machine. A subject has those of these methods
// that it needs:
//
//	snapshot        Machine.Snapshot calls it; the copy writes itself in Snapshot.write
//	loadMeta, load  the loader calls them
//	addToHash       Machine.Hash
//	hasWork         Machine.HasPendingWork
//	nextDeadline    Machine.NextDueSparing
//	indexTask       Machine.reindex
//
// These calls are explicit, because the orders of snapshot records, hashes and ticks differ, and are all frozen. Queues are
// no such subject: choosing the next task needs queues, sessions and the entry's time together.
//
// Where a command differs much between feature levels, it branches once. A file named for the old level, such as
// task_steps_level3.go, keeps the old behaviour.
//
// # Callers
//
// A command may carry the token of its caller. Whether that allows the command was decided before
// it was proposed, for one revision of the token; the table refuses it if that has changed. The
// table decides by itself to whom a worker, a batch or a task belongs, and ends the sessions whose
// token may no longer work. Without a token everything is allowed.
//
// # Files
//
// A file's name begins with what it is about.
//
//	machine.go       the tables, Apply, which function applies a command
//	lifecycle.go     every change of a task's state, and a table of them
//
//	alias_*          the exported names of the packages below
//	machine_*        results, limits and their shares (room); ticks; results of repeated calls
//	task_*           submit, reports on attempts (attempt, handback), cancel, sweep (bulk cancel),
//	                 retry of dead tasks (dead), delete; parents, follow-ups, request ids,
//	                 unique keys and limits of length (unique); what handlers have done (steps);
//	                 changes of waiting tasks (update), debounce (replace), retries and moves (reentry);
//	                 retries of archived tasks (reload);
//	                 child tasks (calls, cascade, fanout, deferral)
//	queue_*          which task a session gets (assign, choose, heads), ready lists (pool, class, keys),
//	                 order per key, rate limits, settings, retention (retainall: over all queues;
//	                 lifetime: until when a finished task is readable)
//	archive_*        what goes to the archive, and what is erased from it
//	batch_*          batches; staging in chunks
//	blob_*           large values and their uploads
//	broadcast_*      one task for every matching worker; its targets
//	worker_*         workers, their sessions, what these can run (ability), polls, addresses to
//	                 dial (push)
//	token_*          tokens: setting and removing, expiry, issuers, logins, what a caller may do (caller)
//	schedule_*       schedules; what their fire times make (fire)
//	table_*          the formats of packed items, spilling and repair; indexes, state hash, search, reads
//	snapshot_*       format and writing; reading, checks; the start of another cluster (rebase)
package fsm
