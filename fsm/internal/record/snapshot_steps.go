package record

import "github.com/taskraft/taskraft/fsm/fsmpb"

// toProto returns a TaskRecord with only the fields of s.
func (s *Steps) toProto() *fsmpb.TaskRecord {
	r := &fsmpb.TaskRecord{WakeAt: s.WakeAt, Round: s.Round, Parked: s.Parked && s.BlockingWait() == nil, Kept: s.Handler.toProto()}
	for i := range s.Done {
		d := &s.Done[i]
		r.Steps = append(r.Steps, &fsmpb.StepRecord{
			Kind: uint32(d.Kind), Name: d.Name, Result: d.Result, ContentType: d.ContentType, Error: d.Error,
			At: d.At, Fence: d.Fence, Task: d.Task, Blob: d.Blob, Bundle: d.Bundle, BundleOffset: d.BundleOffset,
			Index: d.Index, LastFence: d.LastFence, Sender: d.Sender, RequestId: d.RequestID, Omitted: d.Omitted,
			Ends: d.Ends.toProto(), Unreceived: d.Unreceived, Ordinal: d.Ordinal, Answered: d.Answered, Verdict: uint32(d.Verdict),
			PassesOn: d.PassesOn,
		})
	}
	for w := range s.Open() {
		if s.Parked && r.Wait == nil {
			r.Wait = w.toProto()
		} else {
			r.MoreWaits = append(r.MoreWaits, w.toProto())
		}
	}
	return r
}

func (w *Wait) toProto() *fsmpb.WaitRecord {
	if w == nil {
		return nil
	}
	return &fsmpb.WaitRecord{
		Kind: uint32(w.Kind), Name: w.Name, Since: w.Since, Until: w.Until, Task: w.Task,
		Index: w.Index, Fence: w.Fence, Group: w.Group, Limit: w.Limit, Resume: w.Resume, InputDigest: w.InputDigest,
	}
}

// hasSteps reports whether a task in a snapshot has any of the fields that Steps.toProto writes.
func hasSteps(r *fsmpb.TaskRecord) bool {
	return len(r.Steps)+len(r.MoreWaits) > 0 || r.Wait != nil || r.Round != 0 || r.Parked || r.Kept != nil
}

// stepsFromProto is the inverse of Steps.toProto. It returns nil for a task without steps and waits.
func stepsFromProto(r *fsmpb.TaskRecord) *Steps {
	if !hasSteps(r) {
		return nil
	}
	s := &Steps{
		Done: make([]Step, 0, len(r.Steps)), Parked: r.Wait != nil || r.Parked,
		WakeAt: r.WakeAt, Round: r.Round, Handler: handlerStateFromProto(r.Kept),
	}
	for _, d := range r.Steps {
		s.Add(Step{
			StepKey: StepKey{StepKind(d.Kind), d.Index, d.Name}, Result: d.Result, ContentType: d.ContentType, Error: d.Error,
			At: d.At, Fence: d.Fence, Task: d.Task, Blob: d.Blob, Bundle: d.Bundle, BundleOffset: d.BundleOffset,
			LastFence: d.LastFence, Sender: d.Sender, RequestID: d.RequestId, Omitted: d.Omitted, Ends: waitFromProto(d.Ends),
			Unreceived: d.Unreceived, Ordinal: d.Ordinal, Answered: d.Answered, Verdict: Verdict(d.Verdict), PassesOn: d.PassesOn,
		})
	}
	var open []*Wait
	for _, w := range pendingWaitRecords(r) {
		open = append(open, waitFromProto(w))
	}
	s.AddWaits(open)
	return s
}

func pendingWaitRecords(r *fsmpb.TaskRecord) []*fsmpb.WaitRecord {
	if r.Wait == nil {
		return r.MoreWaits
	}
	return append([]*fsmpb.WaitRecord{r.Wait}, r.MoreWaits...)
}

func waitFromProto(r *fsmpb.WaitRecord) *Wait {
	if r == nil {
		return nil
	}
	return &Wait{
		StepKey: StepKey{StepKind(r.Kind), r.Index, r.Name}, Since: r.Since, Until: r.Until, Task: r.Task,
		Fence: r.Fence, Group: r.Group, Limit: r.Limit, Resume: r.Resume, InputDigest: r.InputDigest,
	}
}
