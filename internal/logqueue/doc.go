// Package logqueue prevents a blocked log output from stalling the process.
//
// A write to a full pipe, a paused terminal or a hung disk blocks, and so does every goroutine that
// waits for the writer or for its locks. A [Writer] queues lines in memory instead, and drops the
// newest when the queue is full.
package logqueue
