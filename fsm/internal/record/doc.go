// Package record defines a task as the state machine stores it: its fields, its sizes, its hash,
// and its two encodings, for snapshots and for packed blocks. A new field must be added to all of
// these, and the tests detect an omission. The rules that decide how a task changes are in package
// fsm.
//
// A stored task is immutable, because snapshots and readers share it. To change a task, fsm makes a
// shallow copy, called a draft, and stores the draft in its place. The Edit methods copy a part
// that the draft still shares with the stored task.
package record
