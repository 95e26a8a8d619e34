package history

import (
	"log/slog"
	"sync"
	"time"
)

// StepLength is that of the steps that Put takes.
const StepLength = 5 * time.Second

// Store keeps steps. All methods may be called at the same time.
type Store struct {
	disk   disk
	errors errorLog

	mu      sync.Mutex
	rings   []ring // the finest first
	loaded  bool   // the files were read: before that, a sum would lack what they have
	last    int64  // begin of the newest step
	changed chan struct{}
}

// Open returns the history whose files are in a directory, which is made if needed; "" keeps it in
// memory alone. It returns at once: what the files hold is there when Loaded is closed. Close it
// after use.
func Open(dir string, log *slog.Logger) *Store {
	h := &Store{rings: newRings(), changed: make(chan struct{})}
	h.disk.start(h, dir, log)
	return h
}

// Loaded is closed once the files have been read, or cannot be.
func (h *Store) Loaded() <-chan struct{} { return h.disk.loaded }

// Put adds the newest step, which begins at a multiple of StepLength.
func (h *Store) Put(s Step) {
	s.sort()
	h.mu.Lock()
	h.rings[0].put(&s)
	for i := 1; i < len(h.rings) && h.loaded; i++ {
		if r := &h.rings[i]; !r.has(r.begin(s.At) - r.step) {
			h.fold(i, r.begin(s.At)-r.step)
		}
	}
	h.last = s.At
	close(h.changed)
	h.changed = make(chan struct{})
	h.mu.Unlock()
	h.disk.wake()
}

// Newest returns when the newest step begins, 0 if there is none yet, and a channel that is closed
// by the next one.
func (h *Store) Newest() (int64, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last, h.changed
}

// Oldest returns when the oldest step begins, or 0 if there is none. A coarse step counts only if it
// ends before the finer ones begin, because it may begin long before the master did.
func (h *Store) Oldest() (oldest int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.rings {
		finer := oldest
		for _, s := range r.slots {
			if s.record != nil && (finer == 0 || s.at+r.step <= finer) && (oldest == 0 || s.at < oldest) {
				oldest = s.at
			}
		}
	}
	return oldest
}

// fold makes a step of a ring from those of the finer one; with mu held.
func (h *Store) fold(i int, at int64) {
	if steps := decodeAll(h.rings[i-1].records(at, at+h.rings[i].step)); len(steps) > 0 {
		sum := Sum(at, steps)
		h.rings[i].put(&sum)
	}
}

// foldAll makes the steps that an earlier process could not, since it ended.
func (h *Store) foldAll(now int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loaded = true
	for i := 1; i < len(h.rings); i++ {
		coarse := &h.rings[i]
		for _, fine := range h.rings[i-1].slots {
			at := coarse.begin(fine.at)
			if s := coarse.slot(at); fine.record != nil && at < coarse.begin(now) && (s.record == nil || s.at < at) {
				h.fold(i, at)
			}
		}
	}
}

// Read returns what is kept from one time to another, in Unix seconds, as steps of a length that is
// a multiple of StepLength. Times that the master did not watch are missing.
func (h *Store) Read(from, to, length int64) []Step {
	var records [][]byte
	h.mu.Lock()
	i := len(h.rings) - 1
	for i > 0 && (length < h.rings[i].step || length%h.rings[i].step != 0) {
		i--
	}
	for at := from; i >= 0; i-- { // what the coarser ring does not have yet, the finer one has
		end := h.rings[i].newest(at, to)
		records = append(records, h.rings[i].records(at, end)...)
		at = end
	}
	h.mu.Unlock()
	var out []Step
	steps := decodeAll(records)
	for len(steps) > 0 {
		at, n := steps[0].At-steps[0].At%length, 1
		for n < len(steps) && steps[n].At < at+length {
			n++
		}
		if n == 1 {
			steps[0].At = at
			out = append(out, steps[0])
		} else {
			out = append(out, Sum(at, steps[:n]))
		}
		steps = steps[n:]
	}
	return out
}

func decodeAll(records [][]byte) []Step {
	out := make([]Step, 0, len(records))
	for _, r := range records {
		if s, err := decode(r); err == nil { // else a later version has written it
			out = append(out, s)
		}
	}
	return out
}

// Close has the last steps written and ends the goroutine; it does not wait for a disk that hangs.
func (h *Store) Close() { h.disk.stop() }
