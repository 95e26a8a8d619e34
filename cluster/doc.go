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
//
// # Workarounds for hashicorp/raft
//
// Version 1.7.3 departs from the Raft protocol in places where tasks could be lost or a cluster
// could stall. Read the tests of these cases before you change the library's version. The first
// five workarounds are in consensus/transport.
//
//   - It lets a deposed leader store an entry under its successor's term, when heartbeats take the
//     fast path. The transport sends heartbeats through the main loop.
//   - It lets a follower commit entries that the request did not cover. The transport bounds the
//     commit index.
//   - It installs a late snapshot over a longer log, and deletes that log. The transport
//     acknowledges a snapshot that adds nothing without installing it.
//   - It reads a snapshot from the network in its main loop, without a timeout. The transport hands
//     the snapshot over only when it is complete.
//   - It cannot replace a deposed leader's entries that directly follow a snapshot. The transport
//     makes the request continue from the snapshot.
//   - It does not sync the directory entries of a snapshot's files. The node syncs them before the
//     log is truncated.
//   - It does not pass barrier entries to the state machine. When a member is added again, the node
//     writes an entry that the state machine does see.
//   - It can block forever while transferring leadership to a follower that accepts no entries,
//     after which the leader rejects every entry. The node itself asks an up-to-date follower to
//     stand for election.
//   - It counts responses to earlier heartbeats in VerifyLeader. The node confirms leadership for
//     linearizable reads with a call of its own.
package cluster
