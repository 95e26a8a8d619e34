// Package cells puts the same loads on every system and measures them.
//
// A cell is one kind of load. A run measures one cell on one freshly started system. Producers and
// consumers warm up and are then measured. Afterwards the producers stop, and the consumers
// continue until every acknowledged task is completed. The number of tasks that are submitted but
// not completed is bounded, so that both sides work at the same rate. Finally, the acknowledged
// submits are compared with the confirmed completions.
//
// The cell latency measures the time until a submit is acknowledged. The cell kill kills the leader
// three times, and measures the longest time without a completion. The cell backlog runs only on
// request. It fills the queue first, and then keeps it at that length.
//
//	cell.go      the definitions of the loads
//	run.go       one run from start to stop
//	load.go      producers and consumers
//	record.go    counts and times of acknowledgements and completions
//	gaps.go      gaps in completions after a kill -9 of the leader
//	backlog.go   a queue of a million tasks
//	result.go    the result of a run
package cells
