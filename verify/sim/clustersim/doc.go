// Package clustersim runs complete masters in virtual time. It uses the unmodified package cluster,
// with hashicorp/raft, its transport, its snapshots and its log on simulated disks. Everything runs
// in a bubble of testing/synctest, in which a minute takes only as long as the work that is done in
// it.
//
//	submitters, workers ── calls that are lost or duplicated ──► cluster.Node × 1, 3, 5
//	programs: package client ── gRPC with lost responses ──────► package rpc on each master
//	workers: package worker ─── gRPC with broken connections ──► package rpc on each master
//
// The other components are:
//   - The network between the masters (network.go). A link can be cut, one-way, slow, lossy,
//     clogged or rejecting. Connections preserve order, as in TCP.
//   - The disk of each master (disk.go). It can be slow, hung, failing or full. A power cut loses
//     or tears unsynced writes, and loses unsynced directory entries. Bits can flip, which the
//     masters repair (rot.go).
//   - The wall clock of each master. It can have an offset, jump alone or with all the others, and
//     run too fast or too slow.
//   - The nemesis (nemesis.go), which injects one fault after another, of the kinds that the seed
//     has enabled.
//   - The witnesses (witness.go), which call a leader that the other masters consider dead.
//   - An operator who pauses queues (holds.go), and deployments that change the workers' schedules
//     (apps.go).
//   - The journal (journal.go), which records the entries that every master applied and the
//     responses that every client received.
//
// After the phase with faults, everything heals, and every task must finish (L1). Package checker
// then checks the records, as it does for real processes: the model replays the log,
// acknowledgements are compared with the log, and the calls about each task must be linearizable
// (S1–S6, S8–S12, S14).
//
// While the masters run, each applied entry and the resulting state hash are compared with those of
// the other masters (C1, C2). Only one master may acknowledge calls in a term, reads must be
// monotonic (S13), and sessions must last for their TTL (S7). At the end, the states must be
// identical byte for byte, every archive must have the tasks that retention removed (archive.go),
// every blob must have its bytes and an owner or a deadline (S49, blobs.go), and no goroutine may
// remain (L5).
//
// A killed process cannot be removed from a bubble. Its goroutines keep running, but they have no
// network, and their disk was copied at the time of the kill, so they have no effect.
//
// A seed selects the same faults in every run, but goroutines are scheduled differently. A failed
// seed is therefore run repeatedly, and the number of failures is printed. A process that is
// stopped (SIGSTOP) while its clock advances cannot be simulated, so "make chaos" covers that. The
// timers of all masters run at the same rate, and only their wall clocks differ.
package clustersim
