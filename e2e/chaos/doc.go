// Command chaos injects faults into clusters of real processes under continuous load, and has
// package checker verify the recorded history. The faults are:
//   - kills and freezes of masters and workers
//   - partitioned, slow or lossy links, also in one direction
//   - disks that lose unsynced writes, fail, hang or fill up
//   - corrupted logs
//   - clock jumps
//   - replaced members
//   - a backup bucket that throttles requests and breaks downloads during a restore
//   - retry storms with long errors, under a memory limit
//
// Afterwards all faults are healed, every task must finish, and all masters must have equal states.
// With -history, disks also stay full, all masters are replaced, and each master's archive, stored
// output and events are checked.
//
//	go build -tags chaos -o bin/taskraft-chaos ./cmd/taskraft
//	go run ./e2e/chaos -taskraft bin/taskraft-chaos -for 5m
//
// The binary is built with the tag chaos, so that each master records the entries that it applies.
// The program runs in its own mount and network namespaces if it is allowed to create them (as
// root, or in a user namespace). Every master then gets a disk of package faultdisk, and clusters
// alternate between two kinds of network. One puts the parties in network namespaces, which drop
// packets. The other routes the links between masters through proxies of this program, which
// identify the dialing master by the first frame of a connection. Without namespaces, only proxies
// are used. Kinds of faults that cannot be injected are printed and counted.
//
// A run's directory is kept, and `go run ./verify/checker/check DIR` checks it again.
package main
