package archive

import (
	"log/slog"
	"slices"
	"time"
)

// diskShareDivisor limits the archive to a quarter of the disk.
const diskShareDivisor = 4

// shrink removes the files that have expired or exceed the limit.
func (w *writer) shrink() {
	w.updateLimit()
	current := w.isStateCurrent()
	for f := w.popRemovableFile(current); f != nil; f = w.popRemovableFile(current) {
		if g := w.activeFiles[f.series]; g != nil && g.file == f {
			g.out.discard()
			w.activeFiles[f.series] = nil
		}
		w.removeFile(f.path)
		w.saveLedger()
	}
}

// updateLimit recomputes the size limit from the free space, at most once a second.
func (w *writer) updateLimit() {
	if w.cfg.Space == nil || time.Since(w.measuredAt) < min(time.Second, w.cfg.PollInterval) {
		return
	}
	w.measuredAt = time.Now()
	w.mu.Lock()
	used := w.diskBytes
	w.mu.Unlock()
	if total, limit, err := w.cfg.Space(used); err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		maxBytes := min(w.cfg.Bytes, total/diskShareDivisor)
		w.limitBytes, w.diskLimited = min(maxBytes, limit), limit < maxBytes
	}
}

// isOldestExpired reports whether the first file of a series is no longer needed. The caller must
// hold mu.
//
// A file whose records were all deleted expires only together with the next file that has tasks.
func (w *writer) isOldestExpired(s *seriesState) bool {
	i := slices.IndexFunc(s.files, func(f *archiveFile) bool { return f.count > 0 })
	return (len(s.files) > 0 && w.state.Retain == 0) || (i >= 0 && s.files[i].finished.max <= w.expiryCutoff())
}

// popRemovableFile removes the next expired or evicted file from its series and returns it, or
// returns nil if there is none. It only takes the oldest file of a series, so that it leaves no
// gap.
func (w *writer) popRemovableFile(current bool) *archiveFile {
	w.mu.Lock()
	defer w.mu.Unlock()
	take := func(s *seriesState) *archiveFile {
		f := s.files[0]
		s.files, w.diskBytes = slices.Delete(s.files, 0, 1), w.diskBytes-f.size
		return f
	}
	for i := range w.series {
		if s := &w.series[i]; current && w.isOldestExpired(s) {
			w.ledger.Gone[i] = w.ledger.Gone[i].Plus(s.files[0].covers...)
			return take(s)
		}
	}
	for _, seriesID := range slices.Backward(seriesByPriority[:]) {
		if s := &w.series[seriesID]; w.diskBytes > w.limitBytes && len(s.files) > 0 {
			w.recordEviction(s, s.files[0])
			return take(s)
		}
	}
	return nil
}

// recordEviction records that a file is removed before its tasks have expired. The caller must hold
// mu.
func (w *writer) recordEviction(s *seriesState, f *archiveFile) {
	if w.diskLimited {
		w.ledger.LostAt = time.Now()
		w.cfg.Logger.Warn("oldest archived tasks removed: the disk is nearly full", slog.String("series", seriesNames[f.series]), slog.Uint64("count", f.count), slog.Int64("bytes", f.size))
	} else if s.evictedSummary.count == 0 {
		w.cfg.Logger.Warn("archive has reached its size limit: the oldest tasks are removed before they expire", slog.String("series", seriesNames[f.series]), slog.Int64("limit", w.limitBytes))
	}
	s.evictedSummary.merge(&f.recordBounds)
	s.evictedSummary.covers = s.evictedSummary.covers.Plus(f.covers...)
	w.ledger.Floor[f.series] = max(w.ledger.Floor[f.series], f.covers.Last())
	w.ledger.EvictedUntil[f.series] = max(w.ledger.EvictedUntil[f.series], f.finished.max)
}
