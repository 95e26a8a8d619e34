// Package model is a second implementation of the state machine, so that the decisions of package
// fsm can be compared with code that was not derived from it.
//
// It was written from the documented guarantees (ARCHITECTURE.md, docs/ and the list of
// invariants). It uses plain maps and linear scans, and shares only the log's messages with fsm.
// Where fsm keeps an index, the model scans every task that could matter, and where fsm copies on
// write, the model writes in place. It is slow and short, and meant to be read alongside the
// documentation.
//
// When a command changes many tasks, later entries are guaranteed to continue the work, but the
// number of tasks that each entry changes is unspecified. See [Machine.Follow].
//
// A Machine takes encoded log entries, and computes the expected result of every command and the
// expected record of every changed task. For input that it does not model, Apply returns
// ErrUnmodelled, and the caller decides whether that is a failure. If an entry itself violates an
// invariant, regardless of how it is applied, Apply returns a *Violation. An example is a leader
// that skips a fire time.
package model
