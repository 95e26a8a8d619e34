// Package history connects the archive, stored output and the event log to the cluster. It copies
// the parts that this master is missing from its peers or from the backup store, and serves the
// same data to the peers.
//
// # Rules
//
// These rules keep the three stores consistent with the replicated state:
//
//   - A master fetches what it lacks, and is not healthy before its first complete pass
//     (cluster/store/backfill).
//   - A snapshot waits until the archive and the events are durable, because a restart replays only
//     the log after it. It gives up, with an alarm, on a disk that fails or that the log would fill
//     (durable.go).
//   - One policy decides how long a finished task stays in the state, and whether the archive takes
//     it (fsm/queue_lifetime.go).
//   - An archived task is gone only if it has expired, or if all masters lack it and everything
//     older. Otherwise a search asks the other masters, or warns (cluster/store/archive/ledger.go).
//   - A blob goes to the archive when it leaves the state, as records of a series of its own, one
//     for each task that has owned it. The applier reads none of its bytes (fsm/archive_values.go,
//     cluster/store/archive/value.go).
//   - Retention removes most tasks without reading them. The archive gets references, and its writer
//     reads the records (fsm/task_removed.go, cluster/store/archive/unread.go).
//   - A retry carries archived records back through the log. Loading one erases it from the archive,
//     so the state machine can tell an outdated record (fsm/task_reload.go,
//     rpc/task_retry_reload.go).
//   - The state lists retried tasks until the leader has retried their archived dependents, so any
//     later retry finishes an interrupted one (fsm/archive.go, rpc/task_retry_dependents.go).
//   - History gives up disk space late, and only if that helps (cluster/store/quota).
//   - The state lists the latest deletions. Every store hides those tasks at once, and rewrites its
//     files in the background (fsm/archive.go, cluster/store/erasure).
//   - A backup store holds ranges instead of a master's files, so any leader can continue it
//     (cluster/store/backup/mirror).
package history
