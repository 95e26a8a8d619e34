package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// record returns the fields of a task's record that s makes up.
func (s *Steps) record() *fsmpb.TaskRecord {
	r := &fsmpb.TaskRecord{WakeAt: s.WakeAt, Round: s.Round, Parked: s.Parked && s.ParkedFor() == nil, Kept: s.handler.record()}
	for i := range s.Done {
		d := &s.Done[i]
		r.Steps = append(r.Steps, &fsmpb.StepRecord{
			Kind: uint32(d.Kind), Name: d.Name, Result: d.Result, ContentType: d.ContentType, Error: d.Error,
			At: d.At, Fence: d.Fence, Task: d.Task, Blob: d.Blob,
			Index: d.Index, LastFence: d.LastFence, Sender: d.Sender, RequestId: d.RequestID, Omitted: d.Omitted, Ends: d.Ends.record(), Unreceived: d.Unreceived,
		})
	}
	for w := range s.Open() {
		if s.Parked && r.Wait == nil {
			r.Wait = w.record()
		} else {
			r.MoreWaits = append(r.MoreWaits, w.record())
		}
	}
	return r
}

func (w *Wait) record() *fsmpb.WaitRecord {
	if w == nil {
		return nil
	}
	return &fsmpb.WaitRecord{
		Kind: uint32(w.Kind), Name: w.Name, Since: w.Since, Until: w.Until, Task: w.Task,
		Index: w.Index, Fence: w.Fence, Group: w.Group, Limit: w.Limit, Resume: w.Resume, InputDigest: w.InputDigest,
	}
}

// hasSteps reports whether a task's record has any of the fields that Steps.record writes.
func hasSteps(r *fsmpb.TaskRecord) bool {
	return len(r.Steps)+len(r.MoreWaits) > 0 || r.Wait != nil || r.Round != 0 || r.Parked || r.Kept != nil
}

// stepsOf is the inverse of record; nil if there are none.
func stepsOf(r *fsmpb.TaskRecord) *Steps {
	if !hasSteps(r) {
		return nil
	}
	s := &Steps{Done: make([]Step, 0, len(r.Steps)), Parked: r.Wait != nil || r.Parked, WakeAt: r.WakeAt, Round: r.Round, handler: keptHandlerOf(r.Kept)}
	for _, d := range r.Steps {
		s.add(Step{
			StepKey: StepKey{StepKind(d.Kind), d.Index, d.Name}, Result: d.Result, ContentType: d.ContentType, Error: d.Error,
			At: d.At, Fence: d.Fence, Task: d.Task, Blob: d.Blob,
			LastFence: d.LastFence, Sender: d.Sender, RequestID: d.RequestId, Omitted: d.Omitted, Ends: waitOf(d.Ends), Unreceived: d.Unreceived,
		})
	}
	var open []*Wait
	for _, w := range openWaitRecords(r) {
		open = append(open, waitOf(w))
	}
	s.open(open)
	return s
}

func openWaitRecords(r *fsmpb.TaskRecord) []*fsmpb.WaitRecord {
	if r.Wait == nil {
		return r.MoreWaits
	}
	return append([]*fsmpb.WaitRecord{r.Wait}, r.MoreWaits...)
}

func waitOf(r *fsmpb.WaitRecord) *Wait {
	if r == nil {
		return nil
	}
	return &Wait{
		StepKey: StepKey{StepKind(r.Kind), r.Index, r.Name}, Since: r.Since, Until: r.Until, Task: r.Task,
		Fence: r.Fence, Group: r.Group, Limit: r.Limit, Resume: r.Resume, InputDigest: r.InputDigest,
	}
}

// unknownInSteps reports whether the steps or waits of a task's record are of a newer version.
func unknownInSteps(r *fsmpb.TaskRecord) bool {
	unknown := func(w *fsmpb.WaitRecord) bool {
		return w != nil && (hasUnknownFields(w) || w.Kind > uint32(lastStepKind))
	}
	for _, s := range r.Steps {
		if hasUnknownFields(s) || s.Kind > uint32(lastStepKind) || unknown(s.Ends) {
			return true
		}
	}
	return unknown(r.Wait) || slices.ContainsFunc(r.MoreWaits, unknown) || r.Kept != nil && hasUnknownFields(r.Kept)
}

// consistentSteps checks what the commands rely on.
func (l *loader) consistentSteps(t *Task) bool {
	s := t.Steps()
	ok := s.Len() <= MaxSteps+stepSlack+1 && s.WakeAt >= 0 && (s.Parked || s.WakeAt == 0) && (!s.Parked || t.State == Scheduled && !t.waiting())
	ok = ok && (!s.handler.reserved || s.WakeAt != 0) && s.handler.lapses <= maxLapses
	ok = ok && (s.handler.replayAt == 0 || (s.handler.replayAt > 0 && s.Parked && !s.handler.reserved))
	for _, w := range s.Waits {
		ok = ok && w.Until >= 0
	}
	last := t.ID
	for _, w := range s.Calls {
		ok = ok && last < w.Task && w.Task <= l.m.lastTask
		last = w.Task
	}
	return ok
}
