// Package model is a second implementation of the task table, so that the decisions of package fsm
// can be compared with something that was not derived from it.
//
// It was written from the promises in words (ARCHITECTURE.md, docs/, the list of invariants), with
// plain maps that are searched from end to end, and shares nothing with the state machine but the
// messages of the log. Where fsm keeps an index, the model looks at every task that could matter;
// where fsm copies on write, the model writes. It is slow and short, and meant to be read beside the
// promises.
//
// When a command changes many tasks, it is promised that later entries continue it, but not how
// many each of them changes: see Follow.
//
// A Table takes the bytes of log entries and returns, for every command, the answer that must be
// given, and how every changed task must look afterwards. For what it does not model it returns
// ErrUnmodelled, and its caller decides whether that is an error. If an entry itself breaks a
// promise, whatever the table does with it, Apply returns a *Breach: for example if a leader skips
// a fire time.
package model
