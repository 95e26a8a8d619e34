package output

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// verifyInterval is how often a file is garbage collected even if its needsGC is not set. That
// finds corruption, and the tasks that have expired from the archive. Every file is also collected
// after startup, so pending deletions need not be persisted.
const verifyInterval = 24 * time.Hour

// NotifyRemoved tells the store that tasks with IDs in [low, high] may no longer have a record,
// which flags their files for garbage collection. It does not wait for the disk.
func (s *Store) NotifyRemoved(low, high uint64) {
	s.removedMu.Lock()
	defer s.removedMu.Unlock()
	s.removedTasks = taskRange{min(cmp.Or(s.removedTasks.low, low), low), max(s.removedTasks.high, high)}
}

// runGC periodically garbage collects files: first those with needsGC set, then those that have not
// been collected for verifyInterval. Each round has a time budget, so that collection takes little
// of the master's time.
func (s *Store) runGC(ctx context.Context) {
	for s.waitForTick(ctx) {
		s.removedMu.Lock()
		removed := s.removedTasks
		s.removedTasks = taskRange{}
		s.removedMu.Unlock()
		flagged := s.filesWhere(func(f *outputFile) bool {
			// A file without a saved index may still be growing, and a removed task's output may
			// yet arrive for it. Such a file is therefore collected even if it does not contain the
			// task so far.
			f.needsGC = f.needsGC || (removed.high > 0 && (!f.indexSaved || f.mayContain(removed)))
			return f.needsGC && time.Since(f.lastGCAt) >= s.cfg.MinGCInterval
		})
		old := s.filesWhere(func(f *outputFile) bool { return !f.needsGC && time.Since(f.lastGCAt) >= verifyInterval })
		start := time.Now()
		for _, f := range append(flagged, old...) {
			s.setGCStatus(f, false)
			if err := s.collectGarbage(ctx, f); err != nil {
				s.setGCStatus(f, true)
				s.cfg.Logger.Debug("failed to garbage collect output file", slog.String("file", f.path), slog.Any("err", err))
				break
			}
			if time.Since(start) > s.cfg.PollInterval/20 {
				break
			}
		}
	}
}

func (s *Store) setGCStatus(f *outputFile, needsGC bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.needsGC, f.lastGCAt = needsGC, time.Now()
}

// collectGarbage verifies a file, and removes the output of tasks that no longer have a record.
func (s *Store) collectGarbage(ctx context.Context, f *outputFile) error {
	var tasks []uint64
	f.ioMu.Lock()
	err := s.loadIndex(f)
	if err == nil {
		tasks = slices.Sorted(maps.Keys(f.index.byTask))
	}
	f.ioMu.Unlock()
	if err != nil {
		return err
	}
	removed, err := s.cfg.FindRemoved(ctx, tasks)
	if err != nil {
		return err
	}
	return s.rewriteWithout(f, removed)
}

// rewriteWithout removes the output of some tasks from a file. Blocks keep their numbers even if
// they become empty, so they are not fetched again. Corrupt blocks are dropped, so they are fetched
// again.
func (s *Store) rewriteWithout(f *outputFile, removed map[uint64]bool) error {
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	contents, intact := s.fileHeader(), int64(len(s.fileHeader()))
	damaged, err := s.readBlocks(f, func(uint64) bool { return true }, func(k *segment.Block) bool {
		contents, intact = s.appendWithout(contents, k, removed), intact+k.Size()
		return true
	})
	f.hadReadError = err != nil
	s.mu.Lock()
	needsRepair := f.writeErr != nil || intact < f.size // the remains of a corrupt block may hold a deleted task's output
	s.mu.Unlock()
	if err != nil || (!damaged && !needsRepair && len(removed) == 0) {
		return err
	}
	if damaged {
		s.cfg.OnCorruption("output", segment.ErrDamaged)
		s.cfg.Logger.Warn("output file is damaged, fetching its blocks again", slog.String("file", f.path+dataSuffix))
		s.AdvanceHorizon(f.newestBlockTime)
	}
	x, m, err := s.buildIndex(bytes.NewReader(contents), int64(len(contents)))
	switch {
	case err != nil:
		return err
	case x.runs == 0 && !damaged && m.blockCount == m.nextBlock:
		return s.removeWithTombstone(f)
	case m.blockCount == 0:
		return s.removeFile(f)
	}
	s.setIndex(f, f.index, f.fileSummary, false)
	if err := removeIfExists(f.path + indexSuffix); err != nil {
		return err
	}
	if err := s.replaceFile(f.path+dataSuffix, contents); err != nil {
		return err
	}
	s.setIndex(f, x, m, false)
	f.writeBehind, err = datadir.WriteBehind{}, datadir.SyncDir(s.cfg.Dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	f.writeErr = err
	return err
}

// appendWithout appends a block without the output of some tasks. It appends nothing if the block
// cannot be decoded.
func (s *Store) appendWithout(b []byte, k *segment.Block, removed map[uint64]bool) []byte {
	if extents, _, err := decodeExtents(k); err == nil && !slices.ContainsFunc(extents, func(e extent) bool { return removed[e.task] }) {
		return k.Append(b)
	}
	runs, err := s.decodeRuns(k)
	if err != nil {
		return b
	}
	return s.appendBlock(b, k.From, int64(k.To), slices.DeleteFunc(runs, func(r *outputRun) bool { return removed[r.task] }))
}
