package record

import (
	"strings"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Hash returns the hash of a stored task. It covers all fields, except a few that follow from the
// others or affect no decision (see TestHashCoversEveryField). The state hash includes the sum of
// these hashes.
func (t *Task) Hash() base.Hash { return t.stableFieldsHash + t.HashChanging() }

// RehashSubmitted recomputes the cached hash of the fields that are set at submit, and that state
// transitions do not change. Call it for a new task, and after changing a task's payload, options
// or keys.
func (t *Task) RehashSubmitted() { t.stableFieldsHash = t.hashStableFields() }

// hashStableFields hashes the fields of t that state transitions do not change, such as its payload
// and options. The task caches the result, so these fields are rarely hashed again.
func (t *Task) hashStableFields() base.Hash {
	o := t.Options
	h := base.Hash(0).Word(t.ID).Word(uint64(t.SubmittedAt)).Bytes(t.Payload).
		Text(o.Queue).Text(o.Kind).Text(o.ContentType).Text(t.RequestID).
		Word(uint64(uint32(o.Priority)) | uint64(o.MaxAttempts)<<32).
		Word(uint64(o.Timeout)).Word(uint64(o.BackoffBase)).Word(uint64(o.BackoffMax)).Word(uint64(o.Retain))
	h = o.hashSinceLevel2(h)
	if t.Extras == nil {
		return h
	}
	if t.Extras.sharedNumber != 0 {
		return h + t.Extras.sharedHash - emptyTaskExtrasHash
	}
	return h + t.Extras.hashStableFields() - emptyTaskExtrasHash
}

// hashStableFields hashes the fields of x that the task's state transitions do not change.
func (x *TaskExtras) hashStableFields() base.Hash {
	h := base.Hash(0).Word(x.Batch).Word(x.Follows).Word(x.FollowsBatch).Word(uint64(x.FireTime)).
		Word(base.Bit(x.UntilStart) | base.Bit(x.AfterRun)<<1 | base.Bit(x.UntilResolved)<<2).
		Text(x.ConcurrencyKey).Text(x.UniqueKey).Text(x.Schedule).Text(x.pool)
	for _, l := range x.Labels {
		h = h.Text(l.Key).Text(l.Value)
	}
	if x.Called || x.ReadsInputs || x.FollowUpBytes != 0 || x.TimeLimit != 0 {
		h = h.Word(base.Bit(x.Called) | base.Bit(x.ReadsInputs)<<1 | uint64(x.FollowUpBytes)<<2 | base.Bit(x.Nested)<<63).
			Word(uint64(x.TimeLimit)).Word(x.BatchFirst).Word(uint64(x.BatchTotal))
	}
	return h
}

// emptyTaskExtrasHash is the hash of an empty TaskExtras. A state transition may give a task an empty
// TaskExtras where it had nil, and that must not change the task's hash. Task.hashStableFields
// therefore subtracts this value.
var emptyTaskExtrasHash = (&TaskExtras{RareExtras: &NoRareExtras}).hashStableFields()

// HashChanging hashes the fields that change as the task moves between states, such as its state,
// attempts and result.
func (t *Task) HashChanging() base.Hash {
	h := base.Hash(t.ID).Word(uint64(t.State) | uint64(t.Generation)<<8).
		Word(uint64(t.Attempts) | uint64(t.Failures)<<32).Word(uint64(t.Crashes) | uint64(t.SoloCrashes)<<32).
		Word(uint64(t.EligibleAt)).Word(uint64(t.FinishedAt)).Word(uint64(t.ExpiresAt))
	if a := t.Attempt; a.Fence != 0 || (a != &NoAttempt && *a != NoAttempt) {
		h = h.Word(a.Fence).Word(a.Session).Word(uint64(a.StartedAt)).Word(uint64(a.Deadline)).
			Word(uint64(a.StopCause) | base.Bit(a.Solo)<<8 | base.Bit(a.Redeemable)<<9 | base.Bit(a.SelfFence)<<10 | base.Bit(a.Unconfirmed)<<11 | base.Bit(a.Supervised)<<12)
	}
	if f := t.ResultFields; f != &NoResultFields && len(f.Result)+len(f.Error)+len(f.Reason) > 0 {
		h = h.Bytes(t.Result).Text(t.Error).Text(t.Reason).Text(t.ResultContentType)
	}
	for i := range t.Ended {
		e := &t.Ended[i]
		h = h.Word(e.Fence).Word(e.Digest).Word(uint64(e.At)).Word(uint64(e.Cause) | uint64(e.Verb)<<8)
	}
	if t.Saga != NoSaga || t.AfterKill != 0 || t.CutOff || t.Spared {
		h = h.Word(uint64(t.Saga) | uint64(t.AfterKill)<<8 | base.Bit(t.CutOff)<<16 | base.Bit(t.Spared)<<17)
	}
	if x := t.Extras; !x.IsPlain() {
		w := uint64(len(x.After)) | base.Bit(x.Waiting)<<32 | uint64(len(x.Superseded))<<33
		w |= uint64(len(x.OnSuccess))<<40 | uint64(len(x.OnDead))<<52
		if w != 0 {
			h = h.Word(w)
		}
		if b := x.Broadcast; b != nil {
			h = h.Word(uint64(b.Until)).Word(uint64(b.Acked) | uint64(b.Failed)<<32).
				Word(uint64(b.Targets) | uint64(len(b.Audience))<<32).Word(uint64(b.ActionDone) | uint64(b.Action)<<32)
		}
		if s := x.Steps; s != nil && (s.Len() > 0 || s.Round != 0) {
			h = h.Word(uint64(s.historyHash))
			if w := s.BlockingWait(); w != nil {
				h = h.Word(uint64(w.Kind) | w.Task<<8).Word(uint64(w.Since)).Word(uint64(w.Until)).Text(w.Name)
			}
			if s.pendingWaitsHash != 0 || s.Round != 0 || s.WakeAt != 0 {
				h = h.Word(uint64(s.pendingWaitsHash)).Word(uint64(s.Round)).Word(uint64(s.WakeAt))
			}
		}
		if x.Steps != nil {
			h = x.Steps.Handler.addToHash(h)
		}
		if b := x.Blobs; b != nil {
			h = h.Text(b.Payload).Text(b.Result).Text(strings.Join(b.Attachments, ""))
		}
		if x.CancelSignal != "" {
			h = h.Text(x.CancelSignal)
		}
		for _, session := range x.Avoids {
			h = h.Word(session)
		}
		if x.GPUs != 0 {
			h = h.Word(uint64(x.GPUs))
		}
		if x.TimeLimitAt != 0 {
			h = h.Word(uint64(x.TimeLimitAt))
		}
		if x.ReplacedBy != 0 {
			h = h.Word(x.ReplacedBy)
		}
		if x.KeyQueue != "" || x.HasSuccessor {
			h = h.Text(x.KeyQueue).Word(base.Bit(x.HasSuccessor))
		}
		if len(x.FollowUp) > 0 || x.OwedFollowUps > 0 {
			h = h.Word(uint64(len(x.FollowUp))).Word(uint64(x.OwedFollowUps))
		}
		if e := x.Trigger; e != nil {
			h = h.Word(uint64(e.State)).Text(e.Reason).Text(e.Kind).Text(e.RequestId)
		}
		if x.Revision|x.Depth != 0 {
			h = h.Word(uint64(x.Revision) | uint64(x.Depth)<<32)
		}
		if f := x.FanOut; f != nil {
			h = h.Word(uint64(f.Limit)).Text(f.Group)
		}
		if d := x.Deferral; d != nil {
			h = h.Word(d.Fence).Word(uint64(d.Until)).Word(uint64(d.Tries)).Word(uint64(d.What.GetBytes())).Text(d.What.GetQueue())
			h = h.Word(d.FirstFence).Word(uint64(d.Since)).Word(d.What.GetCalls())
		}
		if p := x.LastProgress; p != nil {
			h = h.Word(p.Fence).Word(uint64(p.At)).Word(p.Done).Text(p.Message)
		}
		if x.Target != nil {
			h = h.Word(x.Target.Broadcast).Word(uint64(x.Target.Until)).Text(x.Target.Worker)
		}
	}
	return h
}
