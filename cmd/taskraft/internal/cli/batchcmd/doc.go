// Package batchcmd implements the batch commands. It also collects the output of a run, which is
// the tasks that one `taskraft run` submits as one or more batches.
package batchcmd
