package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// clientRecord stores the results of an SDK client's calls, so that a repeated call gets the first
// result and has no second effect. It is copy-on-write: it may be modified in place only if no
// snapshot has been taken since it was created.
type clientRecord struct {
	snapshotEpoch uint64
	id            string
	ackedBelow    uint64
	lastCallAt    int64
	calls         []callResult // sorted by seq; at most MaxCallsPerClient
}

// callResult is the stored result of one call. The encoded outcome is immutable.
type callResult struct {
	seq     uint64
	digest  uint64 // the digest of the request, or 0 if unknown
	outcome []byte
}

// expiresAt returns the time at which an idle client is dropped. It is rounded up to a minute, so
// that a busy client does not move in the index with every call.
func (c *clientRecord) expiresAt() int64 {
	at := base.AddTime(c.lastCallAt, KeepClient)
	return base.AddTime(at, (Minute-at%Minute)%Minute)
}

// applyOnce applies a numbered call at most once, however often its caller repeats it. A forked
// process or a cloned machine reuses the call numbers of its original for different requests. Such
// calls are rejected, because a call must never get the result of a different request (S3).
func (m *Machine) applyOnce(c *fsmpb.Command) Result {
	id, seq := clientKey(c.Call, m.callerToken()), c.Call.GetSeq()
	cl, known := m.clients.Get(id)
	if !known {
		if m.mayBeForgotten(c.Call) {
			return Result{Outcome: CallForgotten} // the call may already have been applied, so do not apply it
		}
		cl = &clientRecord{snapshotEpoch: m.snapshotEpoch, id: id, lastCallAt: m.now}
		m.clients.Set(id, cl)
		m.setNamedDeadline(dueClientExpiry, id, 0, cl.expiresAt())
	}
	cl = m.touchClient(cl, m.now)
	i, found := slices.BinarySearchFunc(cl.calls, seq, func(a callResult, seq uint64) int { return cmp.Compare(a.seq, seq) })
	switch digest := c.Call.GetDigest(); {
	case found && digest != cl.calls[i].digest && digest != 0 && cl.calls[i].digest != 0:
		return Result{Outcome: CallReused}
	case found:
		return decodeOutcome(cl.calls[i].outcome)
	case seq < cl.ackedBelow && digest != 0 && !c.Call.GetRepeat():
		// The client is sending this sequence number for the first time, but the number has already
		// been acknowledged. A second process must therefore be using the same client id.
		return Result{Outcome: CallReused}
	case seq < cl.ackedBelow:
		return Result{Outcome: CallForgotten}
	}
	cl.acknowledge(min(c.Call.GetAckedBelow(), seq))
	if len(cl.calls) >= MaxCallsPerClient {
		return Result{Outcome: CallsFull}
	}
	r := m.executeCommand(c)
	cl.storeResult(callResult{seq, c.Call.GetDigest(), encodeOutcome(&r)})
	return r
}

// mayBeForgotten reports whether a call of an unknown client may have been applied before the
// client's record expired.
func (m *Machine) mayBeForgotten(c *fsmpb.Call) bool {
	return c.GetRepeat() && c.GetAckedBelow() > 1 && !m.wasRecentlyRestored()
}

// IsNewCall reports whether a numbered command would be executed if it were applied now, as opposed
// to being treated as a repeat. It does not change the state.
func (m *Machine) IsNewCall(c *fsmpb.Command) bool {
	cl, known := m.clients.Get(clientKey(c.Call, c.Token))
	if !known {
		return !m.mayBeForgotten(c.Call)
	}
	seq := c.Call.GetSeq()
	return seq >= cl.ackedBelow && !slices.ContainsFunc(cl.calls, func(stored callResult) bool { return stored.seq == seq })
}

// touchClient sets the time at which a client was last used. It returns the client's writable
// record, which is a copy if a snapshot shares the original.
func (m *Machine) touchClient(cl *clientRecord, at int64) *clientRecord {
	if cl.snapshotEpoch != m.snapshotEpoch {
		c := *cl
		c.snapshotEpoch = m.snapshotEpoch
		c.calls = slices.Clone(cl.calls)
		cl = &c
		m.clients.Set(c.id, cl)
	}
	oldExpiry := cl.expiresAt()
	cl.lastCallAt = at
	m.setNamedDeadline(dueClientExpiry, cl.id, oldExpiry, cl.expiresAt())
	return cl
}

// acknowledge drops the stored results that the client has confirmed receiving, which are those
// with sequence numbers less than seqLimit.
func (c *clientRecord) acknowledge(seqLimit uint64) {
	if seqLimit <= c.ackedBelow {
		return
	}
	c.ackedBelow = seqLimit
	n := 0
	for n < len(c.calls) && c.calls[n].seq < seqLimit {
		n++
	}
	c.calls = slices.Delete(c.calls, 0, n)
}

func (c *clientRecord) storeResult(result callResult) {
	i := len(c.calls)
	for i > 0 && c.calls[i-1].seq > result.seq {
		i--
	}
	c.calls = slices.Insert(c.calls, i, result)
}

// expireClient removes the record of an idle client.
func (m *Machine) expireClient(id string) {
	m.workBudget--
	cl, _ := m.clients.Get(id)
	m.setNamedDeadline(dueClientExpiry, id, cl.expiresAt(), 0)
	m.clients.Delete(id)
}

// encodeOutcome encodes the fields of a result that repeatable commands use: the outcome, the
// outcomes of the items, the ids as deltas (because they are mostly consecutive), and the batch and
// count if set. The encoding is part of the snapshot format.
func encodeOutcome(r *Result) []byte {
	b := make([]byte, 0, 8+len(r.Outcomes)+2*len(r.IDs))
	b = append(b, byte(r.Outcome))
	b = binary.AppendUvarint(b, uint64(len(r.Outcomes)))
	for _, o := range r.Outcomes {
		b = append(b, byte(o))
	}
	b = binary.AppendUvarint(b, uint64(len(r.IDs)))
	last := uint64(0)
	for _, id := range r.IDs {
		b = binary.AppendVarint(b, int64(id-last))
		last = id
	}
	if r.Batch|r.Count != 0 {
		b = binary.AppendUvarint(b, r.Batch)
		b = binary.AppendUvarint(b, r.Count)
	}
	return b
}

// decodeOutcome is the inverse of encodeOutcome. It trusts b, which Restore checks with
// validateOutcome.
func decodeOutcome(b []byte) Result {
	r := Result{Outcome: Outcome(b[0])}
	n, k := binary.Uvarint(b[1:])
	b = b[1+k:]
	if n > 0 {
		r.Outcomes = make([]Outcome, n)
		for i := range r.Outcomes {
			r.Outcomes[i] = Outcome(b[i])
		}
	}
	b = b[n:]
	n, k = binary.Uvarint(b)
	b = b[k:]
	if n > 0 {
		r.IDs = make([]uint64, n)
	}
	last := uint64(0)
	for i := range r.IDs {
		d, k := binary.Varint(b)
		b = b[k:]
		last += uint64(d)
		r.IDs[i] = last
	}
	if len(b) > 0 {
		r.Batch, k = binary.Uvarint(b)
		r.Count, _ = binary.Uvarint(b[k:])
	}
	return r
}

// validateOutcome checks that b is a valid output of encodeOutcome. It returns nil, ErrNewer or
// ErrCorrupt.
func validateOutcome(b []byte) error {
	if len(b) == 0 {
		return ErrCorrupt
	}
	newest := Outcome(b[0])
	n, k := binary.Uvarint(b[1:])
	if k <= 0 || n > uint64(len(b)-1-k) {
		return ErrCorrupt
	}
	b = b[1+k:]
	for _, o := range b[:n] {
		newest = max(newest, Outcome(o))
	}
	b = b[n:]
	n, k = binary.Uvarint(b)
	if k <= 0 || n > uint64(len(b)-k) {
		return ErrCorrupt
	}
	b = b[k:]
	for range n {
		_, k = binary.Varint(b)
		if k <= 0 {
			return ErrCorrupt
		}
		b = b[k:]
	}
	// The optional fields Result.Batch and Result.Count follow.
	if len(b) > 0 {
		for range 2 {
			_, k = binary.Uvarint(b)
			if k <= 0 {
				return ErrCorrupt
			}
			b = b[k:]
		}
	}
	switch {
	case len(b) != 0:
		return ErrCorrupt
	case newest > record.LastOutcome:
		return ErrNewer
	}
	return nil
}
