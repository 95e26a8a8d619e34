// Package runs waits for batches, and collects the output of a run. A run is the tasks that one
// `taskraft run` submits as one or more batches.
package runs
