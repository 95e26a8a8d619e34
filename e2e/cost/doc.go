// Command cost counts the allocations, written bytes and instructions of three masters per task,
// both for a released binary and for the current one (make cost). It fails if a count has grown by
// 5 %. Unlike times, the counts are reproducible on a busy machine. It needs Linux, about four
// minutes and 5 GB of memory.
//
// # Method
//
// Both binaries are built without profile-guided optimisation. They run side by side, so other load
// on the machine affects both alike. The counts are:
//
//   - Allocations and bytes allocated, from the Go runtime's counters in /metrics.
//   - Bytes written, from wchar in /proc/PID/io, which covers files and sockets.
//   - Instructions in user space, from perf_event_open. Without access to the CPU's counters, as in
//     many virtual machines, the row says "not counted".
//   - CPU microseconds, from /metrics. They vary with the machine's load, and never fail the check.
//
// One client submits 500 tasks with 256 random bytes each, receives them and completes them, in
// lockstep. After the warm-up, retention archives one task for each new one. Pauses give the masters
// time to compress the archive, which they put off at full load. They run with GOMAXPROCS=1,
// --scrub-rate 0B and --raft-timing wan.
//
// The scenarios bare and ordinary count 50,000 tasks in one queue, after 110,000 of warm-up. They
// leave out work that depends on timing: the masters run with GOGC=off, and the log stays too short
// for a snapshot. The scenario steady counts 500,000 ordinary tasks in 50 queues, after 150,000, with
// snapshots and GOGC=100. Its retention, --snapshot-bytes and --payload-memory are a tenth of their
// defaults, so finished tasks go to disk.
package main
