// Package runcmd implements `taskraft run`, which runs a command once for each of many inputs.
//
// The tasks of one such command form a run, which is submitted as one or more batches, called
// parts. The same command line later attaches to that run, until its outcome has been reported to
// the user.
package runcmd
