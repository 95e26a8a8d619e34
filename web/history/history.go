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
	disk   diskWriter
	errors errorLog

	mu          sync.Mutex
	rings       []ring // the finest first
	loaded      bool   // the files were read: before that, a sum would lack what they have
	newestStart int64  // begin of the newest step
	stepAdded   chan struct{}
}

// Open returns the history whose files are in a directory, which is made if needed; "" keeps it in
// memory alone. It returns at once: what the files hold is there when Loaded is closed. Close it
// after use.
func Open(dir string, log *slog.Logger) *Store {
	st := &Store{rings: newRings(), stepAdded: make(chan struct{})}
	st.disk.start(st, dir, log)
	return st
}

// Loaded is closed once the files have been read, or cannot be.
func (st *Store) Loaded() <-chan struct{} { return st.disk.loaded }

// Put adds the newest step, which begins at a multiple of StepLength.
func (st *Store) Put(s Step) {
	s.sort()
	st.mu.Lock()
	st.rings[0].put(&s)
	for i := 1; i < len(st.rings) && st.loaded; i++ {
		if r := &st.rings[i]; !r.has(r.stepStart(s.At) - r.step) {
			st.rollUp(i, r.stepStart(s.At)-r.step)
		}
	}
	st.newestStart = s.At
	close(st.stepAdded)
	st.stepAdded = make(chan struct{})
	st.mu.Unlock()
	st.disk.wake()
}

// Newest returns when the newest step begins, 0 if there is none yet, and a channel that is closed
// by the next one.
func (st *Store) Newest() (int64, <-chan struct{}) {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.newestStart, st.stepAdded
}

// Oldest returns when the oldest step begins, or 0 if there is none. A coarse step counts only if it
// ends before the finer ones begin, because it may begin long before the master did.
func (st *Store) Oldest() (oldest int64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, r := range st.rings {
		finer := oldest
		for _, s := range r.slots {
			if s.record != nil && (finer == 0 || s.at+r.step <= finer) && (oldest == 0 || s.at < oldest) {
				oldest = s.at
			}
		}
	}
	return oldest
}

// rollUp makes a step of a ring from those of the finer one; with mu held.
func (st *Store) rollUp(i int, at int64) {
	if steps := decodeAll(st.rings[i-1].records(at, at+st.rings[i].step)); len(steps) > 0 {
		sum := Sum(at, steps)
		st.rings[i].put(&sum)
	}
}

// rollUpAll makes the steps that an earlier process could not, since it ended.
func (st *Store) rollUpAll(now int64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.loaded = true
	for i := 1; i < len(st.rings); i++ {
		coarse := &st.rings[i]
		for _, fine := range st.rings[i-1].slots {
			at := coarse.stepStart(fine.at)
			if s := coarse.slotFor(at); fine.record != nil && at < coarse.stepStart(now) && (s.record == nil || s.at < at) {
				st.rollUp(i, at)
			}
		}
	}
}

// Read returns what is kept from one time to another, in Unix seconds, as steps of a length that is
// a multiple of StepLength. Times that the master did not watch are missing.
func (st *Store) Read(from, to, length int64) []Step {
	var records [][]byte
	st.mu.Lock()
	i := len(st.rings) - 1
	for i > 0 && (length < st.rings[i].step || length%st.rings[i].step != 0) {
		i--
	}
	for at := from; i >= 0; i-- { // what the coarser ring does not have yet, the finer one has
		end := st.rings[i].newestEnd(at, to)
		records = append(records, st.rings[i].records(at, end)...)
		at = end
	}
	st.mu.Unlock()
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
		if s, err := decodeStep(r); err == nil { // else a later version has written it
			out = append(out, s)
		}
	}
	return out
}

// Close has the last steps written and ends the goroutine; it does not wait for a disk that hangs.
func (st *Store) Close() { st.disk.stop() }
