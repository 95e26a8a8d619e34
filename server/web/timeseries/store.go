package timeseries

import (
	"log/slog"
	"sync"
	"time"
)

// StepLength is the length of the steps that Put accepts, which is the finest resolution.
const StepLength = 5 * time.Second

// Store holds time steps at three resolutions, and counts of errors. It is safe for concurrent use.
type Store struct {
	disk   diskWriter
	errors errorLog

	mu    sync.Mutex
	rings []ring // the finest first
	// loaded is set once the files have been read. Until then, no steps are summed into coarser
	// resolutions, because the sums would lack the data in the files.
	loaded      bool
	newestStart int64 // the start of the newest step
	stepAdded   chan struct{}
}

// Open returns a store with its files in dir, which is created if necessary. If dir is "", the
// store uses only memory. Open does not block: the contents of the files are available once Loaded
// is closed. Call Close after use.
func Open(dir string, log *slog.Logger) *Store {
	st := &Store{rings: newRings(), stepAdded: make(chan struct{})}
	st.disk.start(st, dir, log)
	return st
}

// Loaded returns a channel that is closed once the files have been read, or reading them has
// failed.
func (st *Store) Loaded() <-chan struct{} { return st.disk.loaded }

// Put adds the newest step, which must start at a multiple of StepLength.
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

// Newest returns the start of the newest step, or 0 if there is none yet, and a channel that the
// next Put closes.
func (st *Store) Newest() (int64, <-chan struct{}) {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.newestStart, st.stepAdded
}

// Oldest returns the time at which the stored data begins, or 0 if there is none. It ignores a
// low-resolution step that overlaps data of a higher resolution, because such a step may start long
// before its first sample.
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

// rollUp builds one step of ring i, with the given start time, by summing the steps of the next
// finer ring. The caller must hold mu.
func (st *Store) rollUp(i int, at int64) {
	if steps := decodeAll(st.rings[i-1].records(at, at+st.rings[i].step)); len(steps) > 0 {
		sum := Sum(at, steps)
		st.rings[i].put(&sum)
	}
}

// rollUpAll sums the loaded steps into the coarser resolutions, where the previous process exited
// before it could do so. It also marks the store as loaded.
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

// Read returns the stored data between from and to, in Unix seconds, summed into steps of length
// seconds. length must be a multiple of StepLength. Times without samples have no step.
func (st *Store) Read(from, to, length int64) []Step {
	var records [][]byte
	st.mu.Lock()
	i := len(st.rings) - 1
	for i > 0 && (length < st.rings[i].step || length%st.rings[i].step != 0) {
		i--
	}
	// Start with the coarsest suitable resolution. The newest data has not been summed into it yet,
	// and comes from the finer ones.
	for at := from; i >= 0; i-- {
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
		if s, err := decodeStep(r); err == nil { // skip a record in the format of a newer version
			out = append(out, s)
		}
	}
	return out
}

// Close saves the last steps and stops the goroutine. It gives up after a timeout if the disk
// hangs.
func (st *Store) Close() { st.disk.stop() }
