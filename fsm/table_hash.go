package fsm

import (
	"encoding/binary"
	"math/bits"
	"strings"
)

// The state hash (C1): masters that have applied the same entries have the same hash at the same
// index. It has two parts, both updated with every entry:
//
//	chain   hashes all decisions, outcomes and events in sequence, so that a single
//	        different decision changes every later hash
//	sum     adds the hashes of all tasks' records, so that it can be recomputed from the
//	        table: Restore does so, and refuses a snapshot that lost something
//
// It detects faults of memory, disk and program. It is no protection against forgery.
type hash uint64

// word adds w to the hash.
func (h hash) word(w uint64) hash { return h.pair(0, w) }

// pair adds two words to the hash: the multiply and fold of wyhash.
func (h hash) pair(a, b uint64) hash {
	hi, lo := bits.Mul64(uint64(h)^a^0xa0761d6478bd642f, b^0xe7037ed1a0b428db)
	return hash(hi ^ lo)
}

// bytes adds a byte string and its length to the hash.
func (h hash) bytes(b []byte) hash {
	h = h.word(uint64(len(b)))
	for ; len(b) >= 16; b = b[16:] {
		h = h.pair(binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]))
	}
	if len(b) == 0 {
		return h
	}
	var last [16]byte
	copy(last[:], b)
	return h.pair(binary.LittleEndian.Uint64(last[:]), binary.LittleEndian.Uint64(last[8:]))
}

// text adds a short string to the hash (FNV-1a).
func (h hash) text(s string) hash {
	sum := uint64(14695981039346656037)
	for i := range len(s) {
		sum = (sum ^ uint64(s[i])) * 1099511628211
	}
	return h.word(sum)
}

// hash is the hash of the whole record.
func (t *Task) hash() hash { return t.hashSubmitted() + t.hashChanging() }

// hashSubmitted covers the fields that never change after the submit, so that they are hashed only
// once.
func (t *Task) hashSubmitted() hash {
	o := t.Options
	h := hash(0).word(t.ID).word(uint64(t.SubmittedAt)).bytes(t.Payload).
		text(o.Queue).text(o.Kind).text(o.ContentType).text(t.RequestID).
		word(uint64(uint32(o.Priority)) | uint64(o.MaxAttempts)<<32).
		word(uint64(o.Timeout)).word(uint64(o.BackoffBase)).word(uint64(o.BackoffMax)).word(uint64(o.Retain))
	h = o.hashLater(h)
	if t.Extras == nil {
		return h
	}
	if t.Extras.shared != 0 {
		return h + t.Extras.sharedHash - noExtrasHash
	}
	return h + t.Extras.hashSubmitted() - noExtrasHash
}

// hashSubmitted covers the fields that never change after the submit.
func (x *TaskExtras) hashSubmitted() hash {
	h := hash(0).word(x.Batch).word(x.Follows).word(x.FollowsBatch).word(uint64(x.FireTime)).
		word(bit(x.UntilStart) | bit(x.AfterRun)<<1).
		text(x.ConcurrencyKey).text(x.UniqueKey).text(x.Schedule).text(x.pool)
	for _, l := range x.Labels {
		h = h.text(l.Key).text(l.Value)
	}
	if x.Called || x.ReadsInputs || x.FollowUpBytes != 0 || x.TimeLimit != 0 {
		h = h.word(bit(x.Called) | bit(x.ReadsInputs)<<1 | uint64(x.FollowUpBytes)<<2 | bit(x.Nested)<<63).word(uint64(x.TimeLimit)).word(x.BatchFirst).word(uint64(x.BatchTotal))
	}
	return h
}

// noExtrasHash is subtracted, so that empty extras, which a transition may have added, hash like
// none.
var noExtrasHash = (&TaskExtras{RareExtras: &noRareExtras}).hashSubmitted()

// hashChanging covers the fields that transitions change.
func (t *Task) hashChanging() hash {
	h := hash(t.ID).word(uint64(t.State) | uint64(t.Generation)<<8).
		word(uint64(t.Attempts) | uint64(t.Failures)<<32).word(uint64(t.Crashes) | uint64(t.SoloCrashes)<<32).
		word(uint64(t.EligibleAt)).word(uint64(t.FinishedAt)).word(uint64(t.ExpiresAt))
	if a := t.Attempt; a.Fence != 0 || a != &noAttempt && *a != noAttempt {
		h = h.word(a.Fence).word(a.Session).word(uint64(a.StartedAt)).word(uint64(a.Deadline)).
			word(uint64(a.StopCause) | bit(a.Solo)<<8 | bit(a.Redeemable)<<9 | bit(a.SelfFence)<<10)
	}
	if f := t.ResultFields; f != &noResultFields && len(f.Result)+len(f.Error)+len(f.Reason) > 0 {
		h = h.bytes(t.Result).text(t.Error).text(t.Reason).text(t.ResultContentType)
	}
	for i := range t.Ended {
		e := &t.Ended[i]
		h = h.word(e.Fence).word(e.Digest).word(uint64(e.At)).word(uint64(e.Cause) | uint64(e.Verb)<<8)
	}
	if x := t.Extras; !x.Plain() {
		w := uint64(len(x.After)) | bit(x.Waiting)<<32 | uint64(len(x.Superseded))<<33
		if w |= uint64(len(x.OnSuccess))<<40 | uint64(len(x.OnDead))<<52; w != 0 {
			h = h.word(w)
		}
		if b := x.Broadcast; b != nil {
			h = h.word(uint64(b.Until)).word(uint64(b.Acked) | uint64(b.Failed)<<32).
				word(uint64(b.Targets) | uint64(len(b.Audience))<<32).word(uint64(b.ActionDone) | uint64(b.Action)<<32)
		}
		if s := x.Steps; s != nil && (s.Len() > 0 || s.Round != 0) {
			h = h.word(uint64(s.hash))
			if w := s.ParkedFor(); w != nil {
				h = h.word(uint64(w.Kind) | w.Task<<8).word(uint64(w.Since)).word(uint64(w.Until)).text(w.Name)
			}
			if s.openHash != 0 || s.Round != 0 || s.WakeAt != 0 {
				h = h.word(uint64(s.openHash)).word(uint64(s.Round)).word(uint64(s.WakeAt))
			}
		}
		if x.Steps != nil {
			h = x.Steps.handler.addTo(h)
		}
		if b := x.Blobs; b != nil {
			h = h.text(b.Payload).text(b.Result).text(strings.Join(b.Attachments, ""))
		}
		if x.CancelSignal != "" {
			h = h.text(x.CancelSignal)
		}
		for _, session := range x.Avoids {
			h = h.word(session)
		}
		if x.GPUs != 0 {
			h = h.word(uint64(x.GPUs))
		}
		if x.TimeLimitAt != 0 {
			h = h.word(uint64(x.TimeLimitAt))
		}
		if x.ReplacedBy != 0 {
			h = h.word(x.ReplacedBy)
		}
		if x.Revision|x.Depth != 0 {
			h = h.word(uint64(x.Revision) | uint64(x.Depth)<<32)
		}
		if f := x.FanOut; f != nil {
			h = h.word(uint64(f.Limit)).text(f.Group)
		}
		if d := x.Deferral; d != nil {
			h = h.word(d.Fence).word(uint64(d.Until)).word(uint64(d.Tries)).word(uint64(d.What.GetBytes())).text(d.What.GetQueue())
			h = h.word(d.FirstFence).word(uint64(d.Since)).word(d.What.GetCalls())
		}
		if x.Target != nil {
			h = h.word(x.Target.Broadcast).word(uint64(x.Target.Until)).text(x.Target.Worker)
		}
	}
	return h
}

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// rehash updates the sum from a task's old record (nil: a new task) to its new one.
func (m *Machine) rehash(old, t *Task) {
	if old == nil {
		t.submittedHash = t.hashSubmitted()
		m.sum += t.submittedHash + t.hashChanging()
		return
	}
	m.sum += t.hashChanging() - old.hashChanging()
}

// extendChain adds the decisions of an entry to the chain.
func (m *Machine) extendChain(a *Applied) {
	h := m.chain.word(a.Index).word(a.Term)
	for i := range a.Results {
		r := &a.Results[i]
		h = h.word(uint64(r.Outcome) | uint64(len(r.Tasks))<<8 | uint64(len(r.Aborts))<<32).word(r.Batch ^ r.Count<<32)
		for _, o := range r.Outcomes {
			h = h.word(uint64(o))
		}
		for _, id := range r.IDs {
			h = h.word(id)
		}
	}
	for i := range a.Events {
		e := &a.Events[i]
		id := e.Batch
		if e.Task != nil {
			id = e.ID
		}
		h = h.word(uint64(e.Kind) | uint64(e.Cause)<<8).word(id).word(e.Fence ^ e.Session<<32)
	}
	m.chain = h
}

// Hash is the state hash after the last entry.
func (m *Machine) Hash() uint64 {
	h := m.chain.word(uint64(m.sum)).word(uint64(m.now)).
		word(m.lastTask).word(m.lastFence).word(m.lastSession).word(m.lastBatch).word(m.trimmed)
	for _, n := range []int{
		m.tasks.Len(), m.queues.Len(), m.sessions.Len(), m.workers.Len(), m.requests.Len(), m.clients.Len(),
		m.members.Len(), m.batches.Len(), m.schedules.Len(), m.sweeps.Len(), m.pushes.Len(),
	} {
		h = h.word(uint64(n))
	}
	if m.lastToken != 0 {
		h = h.word(m.lastToken).word(uint64(m.allTokens.contentHash))
	}
	h = m.restores.addTo(h)
	if n := m.lostParents.Len(); n > 0 {
		h = h.word(uint64(n))
	}
	if n := m.visits.Len() + m.relistings.Len(); n > 0 || m.shortage != NotHeld {
		h = h.word(uint64(n)).word(uint64(m.shortage))
	}
	if x := &m.blobs; x.lastUpload|x.limit != 0 {
		h = h.word(x.lastUpload).word(x.limit)
	}
	if m.retainCount != 0 {
		h = h.word(m.retainCount)
	}
	if a := &m.archive; !a.unused() {
		h = h.word(uint64(a.Retain)).word(a.Counts[SeriesSucceeded]).word(a.Counts[SeriesFailed]).word(a.Erased)
	}
	return uint64(h)
}
