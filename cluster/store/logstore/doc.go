// Package logstore stores Raft's log, term and vote on disk, and never returns corrupt data or
// acknowledges a failed write. Term and vote are in raft-boltdb. The entries are in package wal or,
// optionally, also in raft-boltdb (docs/adr/0007-wal.md). bbolt is well proven with hashicorp/raft,
// and can write term and candidate in one transaction. This wrapper adds:
//   - a CRC32C per entry, which the leader computes when it first stores the entry, which travels
//     in Log.Extensions, and which every master checks before each store and after each load; also
//     a CRC32C per stable value
//   - a check at open, before bbolt touches its file, that walks the pages, verifies every entry
//     and requires contiguous indexes
//   - one transaction for the vote's term and candidate (hashicorp/raft#661)
//   - the floor, which is the index of the newest complete snapshot; a master whose data ends below
//     it cannot start
//   - crash-safe creation of the file, and offline compaction when it is mostly free
//   - a cache and a tail that are bounded in bytes, and prefix deletion in small transactions
//   - fail-stop behavior, described below
//
// # Fail-stop
//
// Raft handles errors from its stores badly: it retries them, panics, or flaps between follower and
// leader. The store therefore hides its failures from Raft. A write that exceeds WriteDeadline
// calls OnHang, and the node isolates itself. If the write returns before HangLimit, OnResume is
// called and Raft gets a late result, as after a pause of the process. A longer write, a failed
// write or a corrupt read calls OnFatal once. That call and every later call then block until
// Close. Nothing is written again, because a failed fsync must not be retried: its dirty pages may
// have been dropped.
//
//	call ──> backend ──ok──────────────────────────────> result to Raft
//	            │  2 s          30 s
//	            ├── OnHang ──┬─ returned ── OnResume ──> result to Raft
//	            │            └─ OnFatal ── blocked until Close
//	            └── error, panic, corrupt bytes ── OnFatal ── blocked until Close
package logstore
