// Command bench measures Taskraft and other task queues (its peers) under the same load on this
// machine. Run it with `make bench-peers`. It is a separate module, so that no peer is a dependency
// of the product.
//
// Runs alternate between the systems (A B C A B C …). Each run starts a fresh system, as processes
// on loopback ports with their data on a disk, and removes the system afterwards. Package peer
// defines the systems, package cells the loads, and package report the output. docs/bench/README.md
// explains how to read the results.
//
//	main.go      startup and exit
//	options.go   flags
//	run.go       the order of the runs
//	sdks.go      -sdk: compares the Python and TypeScript SDKs with their peers (package sdk)
//	machine.go   describes the machine and the software versions
package main
