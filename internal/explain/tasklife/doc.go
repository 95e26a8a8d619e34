// Package tasklife tells what became of one task, from its submit to its end or to now: for
// how long it waited and for what, which workers had it, and what happened meanwhile.
//
//	EventReader.Read ──► events ─┐
//	                       ├─► Of ──► Life: parts in the order of time ──► Fold ──► a page, a terminal
//	record, queue, now ────┘                                          └──► Scale: where they are drawn
//
// Of is a pure function. Events are a bounded cache: what they do not tell any more is taken
// from the task's record (record.go), which keeps the last attempts and all steps.
//
// A workflow's attempts end at every wait, so they say little. BuildWorkflow builds its timeline from its
// steps instead, and adds the parts of its Life that these do not explain.
//
// Words of ours and texts of users are in different fields. Who shows a Life has to make the
// latter harmless.
package tasklife
