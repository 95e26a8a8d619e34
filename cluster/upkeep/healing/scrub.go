package healing

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// The scrubber reads a master's files back, so that damage is found while another copy exists and before work
// depends on it. The master keeps running, and keeps its vote:
//
//	a block of tasks   its intact tasks are salvaged, the others copied from a peer    repair.go
//	the snapshot       a new one is taken from the table                               snapshots/check.go
//	the log            a snapshot is taken, and the log compacted past the damage      repair.go
//	identity.json      it is written again from memory
//
// Damage that a master meets first makes it exit. Its next start copies a snapshot from a peer
// (snapshotrepair.go), or sets its data aside and rejoins if the log is damaged (setaside.go).

const (
	// repairEvery is the pause between attempts at a repair.
	repairEvery = 5 * time.Second
	// urgentRate is how many times faster a scrub runs when a reader has met damage.
	urgentRate = 8
	// paceBytes are read between two pauses.
	paceBytes = 256 << 10
)

type scrubber struct {
	due   notify.Wakeup // a reader has met damage
	alarm atomic.Bool

	passes, bytes, found, repaired atomic.Uint64

	// What is not repaired yet; only runScrubber uses these.
	blocks                     []fsm.DiskBlock
	log                        *logstore.Corruption
	snapshot, identity, stable bool
	complained                 bool
}

func (s *scrubber) repairable() bool {
	return len(s.blocks) > 0 || s.log != nil || s.snapshot || s.identity
}

// pacer returns a function that is told of bytes that were read, and pauses so that they do not exceed a rate.
// It returns false when ctx has ended.
func (s *scrubber) pacer(ctx context.Context, rate int64) func(bytes int) bool {
	owed := 0
	return func(bytes int) bool {
		s.bytes.Add(uint64(bytes))
		if owed += bytes; owed >= paceBytes {
			await.Sleep(ctx, time.Duration(float64(owed)/float64(rate)*float64(time.Second)))
			owed = 0
		}
		return ctx.Err() == nil
	}
}

// NoteDamage begins a scrub if err says that tasks could not be read back.
func (h *Healer) NoteDamage(err error) {
	if _, ok := errors.AsType[*fsm.SpillError](err); ok {
		h.scrub.due.Notify()
	}
}

// ReportDamage counts damage that its finder deals with. It begins a scrub, because the disk may have more.
func (h *Healer) ReportDamage(what string, err error) {
	h.foundDamage(what, err)
	h.scrub.due.Notify()
}

// foundDamage logs and counts damage.
func (h *Healer) foundDamage(what string, err error) {
	h.scrub.found.Add(1)
	h.Log.Warn("damaged data found: check the disk", slog.String("data", what), slog.Any("err", err))
}

// runScrubber scrubs and repairs until ctx ends. A read that hangs is left behind.
func (h *Healer) runScrubber(ctx context.Context) {
	if h.ScrubRate == 0 {
		return
	}
	next := time.NewTimer(h.ScrubInterval)
	defer next.Stop()
	for {
		var retry <-chan time.Time
		if h.scrub.repairable() {
			retry = time.After(repairEvery)
		}
		rate := int64(0) // no scrub, only repairs
		select {
		case <-next.C:
			rate = h.ScrubRate
		case <-h.scrub.due:
			rate = h.ScrubRate * urgentRate
		case <-retry:
		case <-ctx.Done():
			return
		}
		_ = await.Call(ctx, func() error {
			if rate > 0 {
				h.scrubAll(ctx, h.scrub.pacer(ctx, rate))
			}
			h.repairAll(ctx)
			return nil
		})
		if ctx.Err() != nil {
			return
		}
		if rate > 0 {
			h.scrub.passes.Add(1)
			next.Reset(h.ScrubInterval)
		}
	}
}

// scrubAll reads everything back once. A large table takes hours, so each repair begins immediately.
func (h *Healer) scrubAll(ctx context.Context, read func(bytes int) bool) {
	s := &h.scrub
	isNew := func(known bool, what string, err error) bool {
		if err == nil || known || ctx.Err() != nil {
			return false
		}
		s.alarm.Store(true)
		h.foundDamage(what, err)
		return true
	}
	if isNew(s.identity, "identity", h.Dir.CheckIdentity()) {
		s.identity = true
		h.repairAll(ctx)
	}
	stable := h.Store.CheckStable() // it cannot be repaired, but the next write may replace it
	s.stable = isNew(s.stable, "term and vote", stable) || s.stable && stable != nil
	if d := h.Store.Scrub(read); d != nil {
		isNew(s.log != nil, "log", d.Err)
		s.log = d
		h.repairAll(ctx)
	}
	for b, err := range h.damagedBlocks(read) {
		if isNew(slices.Contains(s.blocks, b), "tasks", err) {
			s.blocks = append(s.blocks, b)
			h.repairBlocks(ctx)
		}
	}
	if !s.snapshot {
		s.snapshot = isNew(false, "snapshot", h.Snapshots().Snapshots.CheckNewest(read))
	}
}

// damagedBlocks reads the table's blocks on disk, and yields those that are damaged. It holds one block at a
// time, so that it keeps no files from being freed.
func (h *Healer) damagedBlocks(read func(bytes int) bool) iter.Seq2[fsm.DiskBlock, error] {
	return func(yield func(fsm.DiskBlock, error) bool) {
		var buf []byte
		for at := 0; ; {
			var b fsm.DiskBlock
			var next int
			var ok bool
			h.State.View(func(m *fsm.Machine) { b, next, ok = m.NextDiskBlock(at) })
			if !ok {
				return
			}
			if err := b.Check(&buf); err != nil && !yield(b, err) || !read(b.Size()) {
				return
			}
			at = next
		}
	}
}
