// Command scale implements `make bench-scale` and `make bench-idle`. It runs masters as separate
// processes on a disk, and measures how their cost grows with the tasks and workers that they hold.
//
//	main.go             flags, order of the steps
//	bench.go            helpers of all steps: clusters, loads, figures
//	faults.go           restarts and kills of the leader, which several steps measure
//	backlog.go          cost of a lifecycle against the number of queued tasks
//	large.go            lists and snapshots with a large backlog
//	huge.go             a backlog on disk, with TLS and default settings
//	snapshotwatcher.go  detects when snapshots are written
//	manyworkers.go      cost of many idle workers
//	idleworkerpool.go   simulates those workers, which follow the leader
//	reconnect.go        many workers find the next leader after a kill of the leader
//	variety.go          many queues, payload sizes, numbers of masters
//	ordered.go          an ordered queue, also with many blocked keys
//	idle.go             an idle cluster with a hundred workers
//	http.go             tasks over HTTP
//	tls.go              alternates between clusters with and without a cluster key
//	scrub.go            compares continuous scrubbing, also with log shipping, with neither
//	steps.go            handlers that record steps, and that wait without a worker
//	trial.go            the steps below measure each task shape, arrival pattern and binary in turn
//	trialoptions.go     the flags that select those trials
//	throughput.go       lifecycles per second, against bare tasks
//	sustained.go        lifecycles per second after a long warm-up, and restarts of all masters
//	waiting.go          a backlog without workers: memory, restart, kill -9
//	search.go           lists by label in that backlog
//	due.go              many delayed tasks that are due in the same second
//	latency.go          submit to start at a fixed rate, also with a cloud's network and disks
//	values.go           memory cost of large payloads, and their effect on small tasks
//	report.go           the table and scale.json
//	chart.go            scale.svg
//
// The step large measures pages of tasks over gRPC and HTTP, and the latency that snapshots add to
// submits, beside -queued tasks of 256 bytes. The step huge measures throughput, memory for each
// task, and the time to replace a follower's disk, with five times -queued tasks of 1 KiB and TLS.
// These commands measure memory, restarts and failovers with the same two backlogs, without TLS:
//
//	make bench-scale SCALEARGS='-only memory,restart -shapes bare -arrivals batched -payload 256'
//	make bench-scale SCALEARGS='-only memory,restart -shapes bare -arrivals batched -queued 5000000'
//
// Each step starts and stops its own clusters, and -short makes all steps small. If a figure has a
// target, the output shows whether the figure meets it.
package main
