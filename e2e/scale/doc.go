// Command scale is what `make bench-scale` and `make bench-idle` run: masters as
// separate processes on a disk, and how what they cost grows with what they hold.
//
//	main.go     flags, order of the steps
//	bench.go    what the steps share: clusters, loads, figures
//	faults.go   restarts and kills of the leader, which several steps measure
//	backlog.go  cost of a lifecycle against the number of queued tasks
//	large.go    lists and snapshots beside a large backlog
//	huge.go     a backlog on disk, with TLS and default settings
//	snapwatch.go  when snapshots are written
//	crowd.go    many idle workers
//	followers.go  those workers, which follow the leader
//	reconnect.go  many workers find the next leader after a kill of the leader
//	variety.go  many queues, payload sizes, numbers of masters
//	ordered.go  an ordered queue, also with many blocked keys
//	idle.go     an idle cluster with a hundred workers
//	http.go     tasks over HTTP
//	tls.go      with a cluster key and without one, by turns
//	scrub.go    with continuous scrubbing, also with log shipping, and with neither, by turns
//	steps.go    handlers that record steps, and that wait without a worker
//	trial.go    the steps below measure each task shape, arrival pattern and binary in turn
//	trialoptions.go  the flags that select them
//	throughput.go  lifecycles per second, against bare tasks
//	sustained.go  lifecycles per second after a long warm-up, and restarts of all masters
//	waiting.go  a backlog without workers: memory, restart, kill -9
//	search.go   lists by label in that backlog
//	due.go      many delayed tasks that are due in the same second
//	latency.go  submit to start at a fixed rate, also with a cloud's network and disks
//	values.go   large payloads: their memory, and the small tasks beside them
//	report.go   the table and scale.json
//	chart.go    scale.svg
//
// Each step starts clusters of its own and ends them; -short makes all of them
// small. Figures that have a target are printed with whether they meet it.
package main
