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
	// repairRetryInterval is the pause between attempts at a repair.
	repairRetryInterval = 5 * time.Second
	// urgentRateFactor is how many times faster a scrub runs when a reader has met damage.
	urgentRateFactor = 8
	// throttleBatchBytes are read between two pauses.
	throttleBatchBytes = 256 << 10
)

type scrubber struct {
	due   notify.Wakeup // a reader has met damage
	alarm atomic.Bool

	passes, bytes, found, repaired atomic.Uint64

	// What is not repaired yet; only runScrubber uses these.
	badBlocks                                []fsm.DiskBlock
	logDamage                                *logstore.Corruption
	badSnapshot, badIdentity, badStableStore bool
	loggedFailure                            bool
}

func (s *scrubber) hasRepairableDamage() bool {
	return len(s.badBlocks) > 0 || s.logDamage != nil || s.badSnapshot || s.badIdentity
}

// newThrottle returns a function that is told of bytes that were read, and pauses so that they do not exceed a rate.
// It returns false when ctx has ended.
func (s *scrubber) newThrottle(ctx context.Context, rate int64) func(bytes int) bool {
	unthrottled := 0
	return func(bytes int) bool {
		s.bytes.Add(uint64(bytes))
		if unthrottled += bytes; unthrottled >= throttleBatchBytes {
			await.Sleep(ctx, time.Duration(float64(unthrottled)/float64(rate)*float64(time.Second)))
			unthrottled = 0
		}
		return ctx.Err() == nil
	}
}

// NoteDamage begins a scrub if err says that tasks could not be read back.
func (h *Healer) NoteDamage(err error) {
	if _, ok := errors.AsType[*fsm.SpillError](err); ok {
		h.scrubber.due.Notify()
	}
}

// ReportDamage counts damage that its finder deals with. It begins a scrub, because the disk may have more.
func (h *Healer) ReportDamage(kind string, err error) {
	h.recordDamage(kind, err)
	h.scrubber.due.Notify()
}

// recordDamage logs and counts damage.
func (h *Healer) recordDamage(kind string, err error) {
	h.scrubber.found.Add(1)
	h.Log.Warn("damaged data found: check the disk", slog.String("data", kind), slog.Any("err", err))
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
		if h.scrubber.hasRepairableDamage() {
			retry = time.After(repairRetryInterval)
		}
		rate := int64(0) // no scrub, only repairs
		select {
		case <-next.C:
			rate = h.ScrubRate
		case <-h.scrubber.due:
			rate = h.ScrubRate * urgentRateFactor
		case <-retry:
		case <-ctx.Done():
			return
		}
		_ = await.Call(ctx, func() error {
			if rate > 0 {
				h.scrubAll(ctx, h.scrubber.newThrottle(ctx, rate))
			}
			h.repairAll(ctx)
			return nil
		})
		if ctx.Err() != nil {
			return
		}
		if rate > 0 {
			h.scrubber.passes.Add(1)
			next.Reset(h.ScrubInterval)
		}
	}
}

// scrubAll reads everything back once. A large table takes hours, so each repair begins immediately.
func (h *Healer) scrubAll(ctx context.Context, throttle func(bytes int) bool) {
	s := &h.scrubber
	isNew := func(known bool, kind string, err error) bool {
		if err == nil || known || ctx.Err() != nil {
			return false
		}
		s.alarm.Store(true)
		h.recordDamage(kind, err)
		return true
	}
	if isNew(s.badIdentity, "identity", h.Dir.CheckIdentity()) {
		s.badIdentity = true
		h.repairAll(ctx)
	}
	stableErr := h.Store.CheckStable() // it cannot be repaired, but the next write may replace it
	s.badStableStore = isNew(s.badStableStore, "term and vote", stableErr) || s.badStableStore && stableErr != nil
	if d := h.Store.Scrub(throttle); d != nil {
		isNew(s.logDamage != nil, "log", d.Err)
		s.logDamage = d
		h.repairAll(ctx)
	}
	for b, err := range h.damagedBlocks(throttle) {
		if isNew(slices.Contains(s.badBlocks, b), "tasks", err) {
			s.badBlocks = append(s.badBlocks, b)
			h.repairBlocks(ctx)
		}
	}
	if !s.badSnapshot {
		s.badSnapshot = isNew(false, "snapshot", h.Snapshots().Snapshots.CheckNewest(throttle))
	}
}

// damagedBlocks reads the table's blocks on disk, and yields those that are damaged. It holds one block at a
// time, so that it keeps no files from being freed.
func (h *Healer) damagedBlocks(throttle func(bytes int) bool) iter.Seq2[fsm.DiskBlock, error] {
	return func(yield func(fsm.DiskBlock, error) bool) {
		var buf []byte
		for cursor := 0; ; {
			var b fsm.DiskBlock
			var next int
			var ok bool
			h.State.View(func(m *fsm.Machine) { b, next, ok = m.NextDiskBlock(cursor) })
			if !ok {
				return
			}
			if err := b.Check(&buf); err != nil && !yield(b, err) || !throttle(b.Size()) {
				return
			}
			cursor = next
		}
	}
}
