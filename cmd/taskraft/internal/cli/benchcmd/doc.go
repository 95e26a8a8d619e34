// Package benchcmd implements the commands that put a cluster under load: bench and drill.
package benchcmd
