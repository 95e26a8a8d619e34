// Command collector measures what a collector saves: the CPU time of a task that inserts one row into
// PostgreSQL, with a statement of its own and in calls of 100. Run it from the repository's root with
// `make bench-collector`. docs/PERFORMANCE.md has the method and the figures.
//
//	main.go     flags, the order of the runs, and the table
//	run.go      one run: new masters, a new worker, and a backlog
//	goworker/   the Go worker
//	worker.py   the Python worker
//	worker.mjs  the TypeScript SDK's worker
//
// Each worker serves the queue "rows" with 200 slots. Its tasks of the kind "single" insert their
// rows through a pool of 8 connections, and those of the kind "collected" through a collector.
package main
