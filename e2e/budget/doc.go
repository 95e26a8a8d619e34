// Command budget implements `make bench-budget`. It breaks down the CPU time of one task lifecycle,
// in microseconds, for the leader, the followers and the clients.
//
//	main.go     runs `taskraft bench`, and perf during its measurement
//	stacks.go   parses the stacks that perf script prints
//	account.go  assigns each stack to a stage, and prints the table
//
// The arguments are those of `taskraft bench`. The command needs perf (package linux-perf),
// permission to use it, and a binary with symbols.
package main
