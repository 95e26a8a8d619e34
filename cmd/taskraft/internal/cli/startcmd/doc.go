// Package startcmd implements `taskraft cluster start`. It generates a cluster key, tokens and
// settings, and runs the ordinary `taskraft master` and `taskraft worker run` with them.
package startcmd
