package history

import "time"

// ring keeps the newest steps of one length.
type ring struct {
	fileName string // of its file
	step     int64  // seconds
	slots    []slot
}

// slot has one step as a record, nil until there is one.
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

// slotFor returns the one for the step that holds a time.
func (r *ring) slotFor(at int64) *slot { return &r.slots[at/r.step%int64(len(r.slots))] }

// stepStart returns when the step begins that holds a time.
func (r *ring) stepStart(at int64) int64 { return at - at%r.step }

// has reports whether the step that begins at a time is kept.
func (r *ring) has(at int64) bool {
	s := r.slotFor(at)
	return s.record != nil && s.at == at
}

func (r *ring) put(s *Step) { *r.slotFor(s.At) = slot{at: s.At, record: encodeStep(s)} }

// records returns what is kept of the steps that begin from a time to another, the oldest first.
func (r *ring) records(from, to int64) [][]byte {
	var out [][]byte
	for at := max(r.stepStart(from+r.step-1), to-r.step*int64(len(r.slots))); at < to; at += r.step {
		if r.has(at) {
			out = append(out, r.slotFor(at).record)
		}
	}
	return out
}

// newestEnd returns the end of the newest step before a time, or from.
func (r *ring) newestEnd(from, to int64) int64 {
	for at := r.stepStart(to - 1); at >= from; at -= r.step {
		if r.has(at) {
			return at + r.step
		}
	}
	return from
}

// restore takes in a step from a file, unless there is a newer one by now.
func (st *Store) restore(r *ring, s slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if target := r.slotFor(s.at); target.record == nil {
		*target = s
	}
}

// unsavedSlots returns the slots that have something new, by their place.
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

// markSaved says that a file has what unsaved returned.
func (st *Store) markSaved(r *ring, i int, s slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if current := &r.slots[i]; &current.record[0] == &s.record[0] {
		current.saved = true
	}
}
