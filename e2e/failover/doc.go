// Command failover measures how long each kind of caller waits when a master is lost.
//
// Five callers submit tasks to three masters, each one call at a time: the Go SDK, plain HTTP, the
// Python SDK, the TypeScript SDK and a Faktory client. Every round injects one fault, and takes
// each caller's longest time between two acknowledged submits. The SDKs begin each round connected
// to the master that is about to be lost. HTTP and Faktory callers know a single address, so they
// use a follower that stays up. The result is a Markdown table, and the exit status is 1 if any
// call failed.
//
//	make bench-failover BENCHARGS='-rounds 50'
//	make bench-failover BENCHARGS='-faults restart -tokens -rounds 6'
//	make bench-failover BENCHARGS='-faults freeze,cut -proxy nginx'
//	make bench-failover BENCHARGS='-load 1h'
//
// With -proxy, the SDKs can reach only a reverse proxy that has the manual's configuration. The
// table then also has the most stalls of a caller in one round.
//
// With -load it injects no fault. It runs a batched load with snapshots, and fails if there was an
// election.
//
//	main.go      options, the cluster, the table
//	faults.go    the faults, and one round
//	callers.go   the callers, and their gaps
//	protocols.go HTTP and Faktory callers
//	sdks.go      Go, Python and TypeScript callers
//	proxy.go     the reverse proxy
//	steady.go    the load without faults
package main
