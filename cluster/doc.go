// Package cluster runs one master's node. It orders commands through Raft, holds the replicated
// state that they produce, and hides hashicorp/raft from the rest of the program.
//
// [Node] starts, wires and stops the subsystems, none of which depends on Node. Each tier imports
// only the tiers below it:
//
//	upkeep/     keeps the master and the cluster healthy
//	consensus/  runs Raft
//	leader      serves clients and workers while this master is the leader
//	store/      owns the files
//
// # Path of an entry
//
//	leader.Engine ─► replica ─► Raft ─► log on disk, followers ─► applier ─► leader.Engine
//
// # Formation and catching up
//
// Masters that start with the same peers form a cluster exactly once, when all of them respond and
// none already belongs to a cluster.
//
// A master that is behind gives no final "no" from its stale state. Before it rejects a token or a
// role, or reports that something does not exist, it asks the leader for its log index and waits
// until it has applied it (catchup.go). If that takes too long, it answers "unavailable" or refers
// the caller to the leader.
//
// # Startup and shutdown order
//
//	directory (lock, identity) → log → port (identify only) → formation
//	→ port with identity → Raft → leadership watch, failover, snapshots, pings
//
// Stop works in reverse. It transfers leadership, waits for the entries in flight and stops the
// background goroutines. It then shuts down Raft, the engine, the port, the log and the directory.
// A node that stops because of a disk failure leaves Raft blocked in its write, because returning
// an error would make Raft panic. The process of such a node must exit.
package cluster
