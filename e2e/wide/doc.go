// Command wide implements `make bench-wide`. It measures the CPU time of each feature through each
// interface, at a small and a large size, and compares it with a floor: the plainest code that does
// the same work. It must run in the root of the repository, on Linux.
//
//	main.go            flags
//	rows.go            the table of rows, each with an operation, a floor and two sizes
//	harness.go         starts a master for each row, and repeats the row's trials
//	trial.go           one run of an operation: its clock, its checks, and its calls to the master
//	orders.go          the payloads, which are drawn from the seed
//	backlog.go         the state that searches and dashboard pages read, and those operations
//	go_client.go       operations of the Go client, and their floors
//	go_worker.go       operations of the Go worker
//	http.go            operations of the HTTP API
//	cli.go             operations of the CLI
//	script.go          runs an operation of operations.py or operations.mts
//	report.go          the table, the worst ratios, and the rows that grow
//
// To add a row, write a function that prepares its state, calls trial.timed and checks the
// result, and list it in rows.go.
package main
