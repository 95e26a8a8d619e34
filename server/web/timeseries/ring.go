package timeseries

import "time"

// ring is a ring buffer of the newest steps of one resolution.
type ring struct {
	fileName string
	step     int64 // the length of a step, in seconds
	slots    []slot
}

// slot holds one encoded step. record is nil while the slot is empty.
type slot struct {
	at     int64
	record []byte
	saved  bool
}

func newRings() []ring {
	rings := []ring{{fileName: "5s.ring", step: 5}, {fileName: "1m.ring", step: 60}, {fileName: "10m.ring", step: 600}}
	for i, retention := range []time.Duration{70 * time.Minute, 25 * time.Hour, 8 * 24 * time.Hour} {
		rings[i].slots = make([]slot, int64(retention/time.Second)/rings[i].step)
	}
	return rings
}

// slotFor returns the slot for the step that contains a time.
func (r *ring) slotFor(at int64) *slot { return &r.slots[at/r.step%int64(len(r.slots))] }

// stepStart returns the start of the step that contains a time.
func (r *ring) stepStart(at int64) int64 { return at - at%r.step }

// has reports whether the ring holds the step that starts at a time.
func (r *ring) has(at int64) bool {
	s := r.slotFor(at)
	return s.record != nil && s.at == at
}

func (r *ring) put(s *Step) { *r.slotFor(s.At) = slot{at: s.At, record: encodeStep(s)} }

// records returns the records of the stored steps that start in [from, to), oldest first.
func (r *ring) records(from, to int64) [][]byte {
	var out [][]byte
	for at := max(r.stepStart(from+r.step-1), to-r.step*int64(len(r.slots))); at < to; at += r.step {
		if r.has(at) {
			out = append(out, r.slotFor(at).record)
		}
	}
	return out
}

// newestEnd returns the end of the newest stored step that starts in [from, to), or from if there
// is none.
func (r *ring) newestEnd(from, to int64) int64 {
	for at := r.stepStart(to - 1); at >= from; at -= r.step {
		if r.has(at) {
			return at + r.step
		}
	}
	return from
}

// restore adds a step that was read from a file, unless a newer step already occupies its slot.
func (st *Store) restore(r *ring, s slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if target := r.slotFor(s.at); target.record == nil {
		*target = s
	}
}

// unsavedSlots returns the slots that have not been written to the file, keyed by index.
func (st *Store) unsavedSlots(r *ring) map[int]slot {
	st.mu.Lock()
	defer st.mu.Unlock()
	out := make(map[int]slot)
	for i, s := range r.slots {
		if s.record != nil && !s.saved {
			out[i] = s
		}
	}
	return out
}

// markSaved records that s, a result of unsavedSlots, has been written. It does nothing if slot i
// has been replaced since.
func (st *Store) markSaved(r *ring, i int, s slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if current := &r.slots[i]; &current.record[0] == &s.record[0] {
		current.saved = true
	}
}
