// Package snapshots decides when to take a snapshot ([Taker]), stores and verifies snapshots
// ([Store]), decides which of the leader's snapshots to install ([Installs]), and retains the log
// entries that followers and backups still need ([RetainingLog]).
//
// A full snapshot is self-contained. A local snapshot instead refers to spill files that are
// hard-linked into its directory, and is expanded into a full one before it is sent to another
// master.
//
// After it has sent a snapshot, the leader keeps the later entries until the follower has them too
// (compaction.go). The follower reads a snapshot before handing it to Raft, because Raft discards
// its log even for an outdated snapshot.
package snapshots
