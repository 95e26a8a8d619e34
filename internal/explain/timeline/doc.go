// Package timeline reconstructs the history of one task, from its submit until it finishes or until
// now: how long it waited and for what, which workers ran it, and what else happened in that time.
//
//	EventReader.Read ──► events ─┐
//	                             ├─► Build ──► Life ──► Folded ──► a page, a terminal
//	record, queue, now ──────────┘              └─────► Scale: positions for drawing
//
// [Build] is a pure function that returns a [Life], a list of parts in chronological order. The
// event log is bounded, so events that are no longer retained are reconstructed from the task's
// record (record.go), which keeps the last attempts and all steps.
//
// A workflow's attempt finishes at every wait, so its attempts say little. [BuildWorkflow] builds
// the timeline from the steps instead, and adds the parts of the Life that the steps do not
// explain.
//
// Text that Taskraft generates and text that users supply are in separate fields. Code that
// displays a Life must escape the latter.
package timeline
