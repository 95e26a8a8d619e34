// Package localcluster runs a Taskraft cluster as separate processes on this machine. Its masters
// and workers can be killed, frozen, stopped and restarted individually. The demo and the
// end-to-end tests use it.
//
// Every process has its own process group, so Ctrl-C in the terminal reaches only the parent
// program, which then stops its processes in order. On Linux the kernel also kills them if the
// parent itself is killed.
//
// The processes are observed from outside. A master's state is read over its gRPC port, and a
// worker's confirmed outcomes are read from the journal that it writes.
package localcluster
