// Package startcmd is `taskraft cluster start`. It generates a key, tokens and settings, and runs the ordinary
// `taskraft master` and `taskraft worker run` with them.
package startcmd
