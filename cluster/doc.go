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
