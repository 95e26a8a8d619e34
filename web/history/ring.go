package history

import "time"

// ring keeps the newest steps of one length.
type ring struct {
	name  string // of its file
	step  int64  // seconds
	slots []slot
}

// slot has one step as a record, nil until there is one.
type slot struct {
	at     int64
	record []byte
	saved  bool
}

func newRings() []ring {
	rings := []ring{{name: "5s.ring", step: 5}, {name: "1m.ring", step: 60}, {name: "10m.ring", step: 600}}
	for i, keep := range []time.Duration{70 * time.Minute, 25 * time.Hour, 8 * 24 * time.Hour} {
		rings[i].slots = make([]slot, int64(keep/time.Second)/rings[i].step)
	}
	return rings
}

// slot returns the one for the step that holds a time.
func (r *ring) slot(at int64) *slot { return &r.slots[at/r.step%int64(len(r.slots))] }

// begin returns when the step begins that holds a time.
func (r *ring) begin(at int64) int64 { return at - at%r.step }

// has reports whether the step that begins at a time is kept.
func (r *ring) has(at int64) bool {
	s := r.slot(at)
	return s.record != nil && s.at == at
}

func (r *ring) put(s *Step) { *r.slot(s.At) = slot{at: s.At, record: encode(s)} }

// records returns what is kept of the steps that begin from a time to another, the oldest first.
func (r *ring) records(from, to int64) [][]byte {
	var out [][]byte
	for at := max(r.begin(from+r.step-1), to-r.step*int64(len(r.slots))); at < to; at += r.step {
		if r.has(at) {
			out = append(out, r.slot(at).record)
		}
	}
	return out
}

// newest returns the end of the newest step before a time, or from.
func (r *ring) newest(from, to int64) int64 {
	for at := r.begin(to - 1); at >= from; at -= r.step {
		if r.has(at) {
			return at + r.step
		}
	}
	return from
}

// restore takes in a step from a file, unless there is a newer one by now.
func (h *Store) restore(r *ring, s slot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if at := r.slot(s.at); at.record == nil {
		*at = s
	}
}

// unsaved returns the slots that have something new, by their place.
func (h *Store) unsaved(r *ring) map[int]slot {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := make(map[int]slot)
	for i, s := range r.slots {
		if s.record != nil && !s.saved {
			out[i] = s
		}
	}
	return out
}

// wrote says that a file has what unsaved returned.
func (h *Store) wrote(r *ring, i int, s slot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now := &r.slots[i]; &now.record[0] == &s.record[0] {
		now.saved = true
	}
}
