// Package loadgen puts a measured load on a cluster. Its producers submit no-op tasks and its
// workers complete them, all in this process.
//
// A task counts as completed when a master has confirmed its completion to the worker. The backlog
// is bounded, so producers and workers run at the same pace. At the end the producers stop, the
// workers drain the backlog, and the acknowledged ids are compared with the confirmed completions.
// Lost tasks and duplicate completions are thus counted by this package, never by the masters.
//
//	run.go        the phases: fill, warm-up, measurement and drain
//	producer.go   submitting tasks
//	clients.go    the producers' connections
//	preload.go    building a backlog without workers
//	consumer.go   the workers and their confirmed completions
//	ledger.go     two bits per task: acknowledged and completed
//	history.go    the histories of sampled tasks, for the checker
//	gap.go        the longest time without a completion
package loadgen
