// Package clustercmd implements the cluster and debug commands.
package clustercmd
