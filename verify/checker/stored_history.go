package checker

import (
	"maps"
	"slices"
)

// ArchivedTask is a task that a client saw finish, in a queue that archives finished tasks
// immediately.
type ArchivedTask struct {
	Task     uint64 `json:"task"`
	Fence    uint64 `json:"fence"`  // the fencing token of the last attempt
	Record   string `json:"record"` // a digest of the state, payload, result and error
	Output   string `json:"output"` // a digest of the output that the task's command writes
	Start    int64  `json:"start"`
	End      int64  `json:"end"`
	Deletion string `json:"deletion,omitempty"` // the outcome of the call to delete the task, if any
	// Returned is set if a read returned the task after the call to delete it.
	Returned bool `json:"returned,omitempty"`
}

// StoredHistory is the archive, stored output and event log of one master, read while it could not
// reach the other masters.
type StoredHistory struct {
	Master  string              `json:"master"`
	Records map[uint64][]string `json:"records"` // by task, one digest for each time that the archive lists the task
	Outputs map[uint64]Output   `json:"outputs"` // by task
	Events  []LoggedEvent       `json:"events"`
}

// Output is the stored output of a task's last attempt.
type Output struct {
	Digest   string `json:"digest"`
	Complete bool   `json:"complete"` // the master reports no gap
}

// LoggedEvent is an event of a task in the event log.
type LoggedEvent struct {
	Index uint64 `json:"index"`
	Task  uint64 `json:"task"`
	Type  string `json:"type"`
	Text  string `json:"text,omitempty"` // the event's error, reason and detail
}

// CheckStoredHistory runs only the part of Check that examines History.Kept.
func CheckStoredHistory(h *History) []Finding {
	r := &Report{Counts: make(map[string]int)}
	r.checkStoredHistory(h, r.mergeApplied(h))
	return r.Findings
}

func (r *Report) checkStoredHistory(h *History, log []Entry) {
	deleted := make(map[uint64]bool)
	for _, t := range h.Archived {
		deleted[t.Task] = t.Deletion == OK
		if deleted[t.Task] && t.Returned {
			r.add("S41", "task %d was read after its deletion", t.Task)
		}
	}
	for _, k := range h.Kept {
		for _, t := range h.Archived {
			r.checkArchived(k, t, h.Faults)
		}
		r.checkEventLog(k, log, deleted)
	}
}

// checkArchived checks that a master has a task's record (S33) and output (S39), or neither if it was deleted (S41).
func (r *Report) checkArchived(k StoredHistory, t ArchivedTask, faults []Fault) {
	records := k.Records[t.Task]
	out, stored := k.Outputs[t.Task]
	gone := len(records) == 0 && !stored
	wasUnwritable := func(f Fault) bool { return f.Unwritable && f.Start <= t.End && f.End >= t.Start }
	switch {
	case t.Deletion == OK && !gone:
		r.add("S41", "%s returns the deleted task %d", k.Master, t.Task)
	case gone && (t.Deletion == OK || t.Deletion == Maybe):
		r.Counts["copy deleted"]++
	case !slices.Equal(records, []string{t.Record}):
		r.add("S33", "the archive of %s has %q for task %d, want %q once", k.Master, records, t.Task, t.Record)
	case out.Digest == t.Output:
		r.Counts["copy intact"]++
	case stored && !out.Complete && slices.ContainsFunc(faults, wasUnwritable):
		r.Counts["copy with a reported gap"]++
	default:
		r.add("S39", "%s has the output %q of task %d (complete: %t), want %q", k.Master, out.Digest, t.Task, out.Complete, t.Output)
	}
}

// eventTypes maps the kind and state of an applied event to its type in the event log. Only these
// events are compared.
var eventTypes = map[string]string{
	"submitted READY": "created", "assigned RUNNING": "assigned",
	"finished SUCCEEDED": "completed", "finished DEAD": "dead", "finished CANCELLED": "cancelled",
}

// checkEventLog checks that a master's events of the types in eventTypes are exactly those of the
// Raft log, in the same order (S40). It also checks that the events of deleted tasks have no text.
func (r *Report) checkEventLog(k StoredHistory, log []Entry, deleted map[uint64]bool) {
	var want, got []LoggedEvent
	for _, e := range log {
		for _, v := range e.Events {
			resumed := v.Kind == "assigned" && v.Cause != ""
			if name := eventTypes[v.Kind+" "+v.State]; name != "" && !resumed {
				want = append(want, LoggedEvent{Index: e.Index, Task: v.Task, Type: name})
			}
		}
	}
	compared := slices.Collect(maps.Values(eventTypes))
	for _, v := range k.Events {
		if deleted[v.Task] && v.Text != "" && v.Type != "trimmed" { // the reason of a "trimmed" event only names a retention limit
			r.add("S41", "%s has the text %q in the event %s of the deleted task %d", k.Master, v.Text, v.Type, v.Task)
		}
		v.Text = ""
		if slices.Contains(compared, v.Type) {
			got = append(got, v)
		}
	}
	n := 0
	for n < min(len(got), len(want)) && got[n] == want[n] {
		n++
	}
	r.Counts["event kept"] += n
	if n < max(len(got), len(want)) {
		r.add("S40", "%s has %d of %d events, and after the first %d it has %v, want %v",
			k.Master, len(got), len(want), n, got[n:min(n+1, len(got))], want[n:min(n+1, len(want))])
	}
}
