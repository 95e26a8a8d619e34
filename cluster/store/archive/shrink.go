package archive

import (
	"log/slog"
	"slices"
	"time"
)

// diskShare is the part of the disk that the archive takes at most.
const diskShare = 4

// shrink removes the files that have expired or exceed the limit.
func (w *writer) shrink() {
	w.measure()
	current := w.current()
	for f := w.takeOldest(current); f != nil; f = w.takeOldest(current) {
		if g := w.open[f.series]; g != nil && g.file == f {
			g.out.discard()
			w.open[f.series] = nil
		}
		w.discard(f.path)
		w.saveLedger()
	}
}

// measure sets the limit by the free space, at most once a second.
func (w *writer) measure() {
	if w.cfg.Space == nil || time.Since(w.measuredAt) < min(time.Second, w.cfg.PollInterval) {
		return
	}
	w.measuredAt = time.Now()
	w.mu.Lock()
	used := w.bytes
	w.mu.Unlock()
	if total, limit, err := w.cfg.Space(used); err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		most := min(w.cfg.Bytes, total/diskShare)
		w.limit, w.squeezed = min(most, limit), limit < most
	}
}

// oldestHasExpired reports whether the first file of a series is no longer needed. A file that deletions have
// emptied goes only with the next one that has tasks: it tells masters without a ledger that they miss nothing.
// With mu held.
func (w *writer) oldestHasExpired(s *series) bool {
	i := slices.IndexFunc(s.files, func(f *file) bool { return f.count > 0 })
	return len(s.files) > 0 && w.state.Retain == 0 || i >= 0 && s.files[i].finished.max <= w.expired()
}

// takeOldest takes the next file that is to go out of its series, or returns nil. Only a series' oldest can,
// or a hole would open.
func (w *writer) takeOldest(current bool) *file {
	w.mu.Lock()
	defer w.mu.Unlock()
	take := func(s *series) *file {
		f := s.files[0]
		s.files, w.bytes = slices.Delete(s.files, 0, 1), w.bytes-f.size
		return f
	}
	for i := range w.series {
		if s := &w.series[i]; current && w.oldestHasExpired(s) {
			w.ledger.Gone[i] = w.ledger.Gone[i].Plus(s.files[0].covers...)
			return take(s)
		}
	}
	for _, which := range slices.Backward(byWorth[:]) {
		if s := &w.series[which]; w.bytes > w.limit && len(s.files) > 0 {
			w.noteEvicted(s, s.files[0])
			return take(s)
		}
	}
	return nil
}

// noteEvicted records that a file goes before its tasks have expired. With mu held.
func (w *writer) noteEvicted(s *series, f *file) {
	if w.squeezed {
		w.ledger.LostAt = time.Now()
		w.cfg.Logger.Warn("oldest archived tasks removed: the disk is nearly full", slog.String("series", seriesNames[f.series]), slog.Uint64("count", f.count), slog.Int64("bytes", f.size))
	} else if s.evicted.count == 0 {
		w.cfg.Logger.Warn("archive has reached its size limit: the oldest tasks are removed before they expire", slog.String("series", seriesNames[f.series]), slog.Int64("limit", w.limit))
	}
	s.evicted.join(&f.bounds)
	s.evicted.covers = s.evicted.covers.Plus(f.covers...)
	w.ledger.Floor[f.series] = max(w.ledger.Floor[f.series], f.covers.Last())
	w.ledger.EvictedUntil[f.series] = max(w.ledger.EvictedUntil[f.series], f.finished.max)
}
