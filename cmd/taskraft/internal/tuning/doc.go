// Package tuning adapts the Go runtime and the process to a master's workload. The caller must
// respect GOGC and GOMAXPROCS if the operator has set them.
//
//	collector.go         GOGC, based on the size of the heap
//	hide_linux.go        protection of the process's memory from other processes
//	hugepages_linux.go   heap address space that is backed by huge pages
//	memorylimit.go       the memory limit of the process's cgroups
//	processors.go        GOMAXPROCS=1 while the master is almost idle
//	timerslack_linux.go  how precisely sleeping threads wake up
//	cpu.go               the CPU time that this process has used
package tuning
