// Package clustersim runs whole masters in virtual time: package cluster as it is, with
// hashicorp/raft, its transport, its log on simulated disks and its snapshots, in a bubble of
// testing/synctest, where a minute takes only as long as the work in it.
//
//	submitters, workers ── calls that are lost or come twice ──► cluster.Node × 1, 3, 5
//	programs: package client ── gRPC, whose answers are lost ──► package rpc in front of each
//	workers: package worker ── gRPC, whose connections break ──►
//	                                  network (network.go) between them: cut, one-way,
//	                                  late, lossy, clogged, rejecting; TCP's order holds
//	                                  disk (disk.go) under each: slow, hung, failing, full;
//	                                  unsynced writes lost or torn in a power cut, unsynced
//	                                  names lost; flipped bits, which masters repair (rot.go)
//	                                  wall clock of each: off, jumping alone or with all, too fast or too slow
//	nemesis (nemesis.go): one fault after the other, of the kinds that the seed has on;
//	witnesses (witness.go) call a leader that the others took for dead
//	journal (journal.go): what every master applied and every client was answered
//
// When the time of the faults is over everything heals, and every task must end (L1). Then package
// checker checks the records, as it does for real processes: the log is replayed by the model,
// acknowledgements are compared with the log, and the calls about each task must have an order
// (S1–S6, S8–S10, S12, S14). While the masters run, each entry is compared with what the others
// applied and with the hashes of their tables (C1, C2), only one master may acknowledge in a term,
// reads must not go back (S13), and sessions must last as long as promised (S7). At the end the
// tables are equal byte by byte, every archive has the tasks that retention removed (archive.go),
// every blob has its bytes and an owner or a deadline (S49, blobs.go), and no goroutine is left (L5).
//
// A killed process cannot be removed from a bubble. Its goroutines go on, but without network and
// on a disk that was copied when it was killed, so they have no effect.
//
// A seed draws the same faults in every run, but goroutines are scheduled differently: a seed that
// failed is run repeatedly, and the number of failures is printed. A process that stands still
// (SIGSTOP) while its clock goes on cannot be simulated; make chaos does that. The timers of all
// masters run at the same rate; only wall clocks differ.
package clustersim
