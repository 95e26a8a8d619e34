// Package netspace puts each master of a local cluster into its own network namespace, so that
// tests can drop the packets between them, as a broken cable would. It needs Linux and the ip
// command. Nothing outside the namespaces is changed or reachable.
package netspace
