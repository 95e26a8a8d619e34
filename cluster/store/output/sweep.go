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

// verifyEvery is how often a file is swept without a reason. That finds damage, and the tasks that have
// expired from the archive. Every file is also swept after a start, so deletions need no record here.
const verifyEvery = 24 * time.Hour

// NotifyRemoved notes that tasks with ids from low to high may have lost their records. It does not wait.
func (s *Store) NotifyRemoved(low, high uint64) {
	s.removedMu.Lock()
	defer s.removedMu.Unlock()
	s.removed = span{min(cmp.Or(s.removed.low, low), low), max(s.removed.high, high)}
}

// keepSweeping sweeps the files that are due, suspect ones first. A round ends early, so that sweeps take
// little of the master's time.
func (s *Store) keepSweeping(ctx context.Context) {
	for s.tick(ctx) {
		s.removedMu.Lock()
		removed := s.removed
		s.removed = span{}
		s.removedMu.Unlock()
		suspect := s.filesWhere(func(f *file) bool {
			// Output of a removed task can still be on its way into a file that is growing.
			f.suspect = f.suspect || removed.high > 0 && (!f.saved || f.mayHave(removed))
			return f.suspect && time.Since(f.sweptAt) >= s.cfg.MinGCInterval
		})
		old := s.filesWhere(func(f *file) bool { return !f.suspect && time.Since(f.sweptAt) >= verifyEvery })
		began := time.Now()
		for _, f := range append(suspect, old...) {
			s.markSwept(f, false)
			if err := s.sweep(ctx, f); err != nil {
				s.markSwept(f, true)
				s.cfg.Logger.Debug("output file not swept", slog.String("file", f.path), slog.Any("err", err))
				break
			}
			if time.Since(began) > s.cfg.PollInterval/20 {
				break
			}
		}
	}
}

func (s *Store) markSwept(f *file, suspect bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.suspect, f.sweptAt = suspect, time.Now()
}

func (s *Store) sweep(ctx context.Context, f *file) error {
	var tasks []uint64
	f.io.Lock()
	err := s.loadIndex(f)
	if err == nil {
		tasks = slices.Sorted(maps.Keys(f.index.byTask))
	}
	f.io.Unlock()
	if err != nil {
		return err
	}
	gone, err := s.cfg.FindRemoved(ctx, tasks)
	if err != nil {
		return err
	}
	return s.rewrite(f, gone)
}

// rewrite removes the output of some tasks from a file. Blocks keep their numbers even if they are empty then,
// so they are not fetched again. Damaged blocks are left out, so they are.
func (s *Store) rewrite(f *file, gone map[uint64]bool) error {
	f.io.Lock()
	defer f.io.Unlock()
	contents, intact := s.header(), int64(len(s.header()))
	damaged, err := s.readBlocks(f, func(uint64) bool { return true }, func(k *segment.Block) bool {
		contents, intact = s.appendWithout(contents, k, gone), intact+k.Size()
		return true
	})
	f.misread = err != nil
	s.mu.Lock()
	broken := f.broken != nil || intact < f.size // the rest of a damaged block can belong to a deleted task
	s.mu.Unlock()
	if err != nil || !damaged && !broken && len(gone) == 0 {
		return err
	}
	if damaged {
		s.cfg.OnCorruption("output", segment.ErrDamaged)
		s.cfg.Logger.Warn("output file is damaged, fetching its blocks again", slog.String("file", f.path+dataSuffix))
		s.AdvanceHorizon(f.newest)
	}
	x, m, err := s.scan(bytes.NewReader(contents), int64(len(contents)))
	switch {
	case err != nil:
		return err
	case x.runs == 0 && !damaged && m.blocks == m.next:
		return s.bury(f)
	case m.blocks == 0:
		return s.remove(f)
	}
	s.setIndex(f, f.index, f.summary, false)
	if err := unlink(f.path + indexSuffix); err != nil {
		return err
	}
	if err := s.replace(f.path+dataSuffix, contents); err != nil {
		return err
	}
	s.setIndex(f, x, m, false)
	f.behind, err = datadir.WriteBehind{}, datadir.SyncDir(s.cfg.Dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	f.broken = err
	return err
}

// appendWithout appends a block without the output of some tasks, or nothing if it cannot be decoded.
func (s *Store) appendWithout(b []byte, k *segment.Block, gone map[uint64]bool) []byte {
	if extents, _, err := extentsOf(k); err == nil && !slices.ContainsFunc(extents, func(e extent) bool { return gone[e.task] }) {
		return k.Append(b)
	}
	runs, err := s.runsOf(k)
	if err != nil {
		return b
	}
	return s.appendBlock(b, k.From, int64(k.To), slices.DeleteFunc(runs, func(r *run) bool { return gone[r.task] }))
}
