// Package taskwait waits for tasks, prints their output and results, and turns their outcomes into exit
// codes.
package taskwait
