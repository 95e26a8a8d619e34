// Package timeseries stores the data of a master's charts for seven days, in memory and in files
// that never exceed 14 MiB.
//
//	Put ─► 5 s, for 70 minutes ─► 1 min, for 25 hours ─► 10 min, for 8 days
//	           │                      │                      │
//	           ▼                      ▼                      ▼
//	       5s.ring                 1m.ring                10m.ring
//
// The unit of data is a time step (Step), which is unrelated to the steps of workflows. Each
// resolution has a ring buffer with a fixed number of 4 KiB slots, and the time of a step
// determines its slot. When a minute is over, its steps are summed into one step of the next ring.
// Each slot has its own checksum, so corruption loses only the affected steps. A step lists as many
// of the busiest queues and kinds as fit into its slot, but its totals cover all of them.
//
// In addition, errors.json counts the failed attempts of the same week by error. It takes a few
// megabytes at most.
//
// One goroutine reads and writes the files, without fsync. No caller waits for it, so the data in
// memory stays available if the disk is full, broken or hanging.
//
//	store.go   adding and reading steps
//	step.go    the contents of a step, and how steps are summed
//	errors.go  failed attempts by error; errors_file.go saves them
//	record.go  the encoding of a step
//	ring.go    the ring buffer of one resolution
//	disk.go    the goroutine that reads and writes the files
package timeseries
