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

// The scrubber periodically rereads a master's files, so that corruption is found while another
// copy still exists, and before any work depends on the data. The master keeps running and keeps
// its vote during these repairs:
//   - For a block of tasks, it salvages the intact tasks, and copies the others from a peer
//     (repair.go).
//   - For the snapshot, it takes a new snapshot of the state (snapshots/check.go).
//   - For the log, it takes a snapshot, and compacts the log past the corruption (repair.go).
//   - For identity.json, it rewrites the file from memory.
//
// A master exits if it reads corrupt data that the scrubber has not found yet. At its next start it
// copies a snapshot from a peer (snapshotrepair.go). If the log is corrupt, it sets its data aside
// and rejoins (setaside.go).

const (
	// repairRetryInterval is the delay before a failed repair is retried.
	repairRetryInterval = 5 * time.Second
	// urgentRateFactor is how many times faster a scrub runs after a reader has found corruption.
	urgentRateFactor = 8
	// throttleBatchBytes is how much the scrubber reads between two pauses.
	throttleBatchBytes = 256 << 10
)

type scrubber struct {
	urgentScrubRequested notify.Wakeup // signals that a reader has found corruption
	hasUnrepairedDamage  atomic.Bool

	passes, bytes, found, repaired atomic.Uint64

	// The corruption that has not been repaired yet. Only runScrubber uses these fields.
	badBlocks                                []fsm.DiskBlock
	logDamage                                *logstore.Corruption
	badSnapshot, badIdentity, badStableStore bool
	loggedFailure                            bool
}

func (s *scrubber) hasRepairableDamage() bool {
	return len(s.badBlocks) > 0 || s.logDamage != nil || s.badSnapshot || s.badIdentity
}

// newThrottle returns a function to call after each read with the number of bytes read. That
// function sleeps as needed to stay within rate bytes per second, and returns false once ctx is
// done.
func (s *scrubber) newThrottle(ctx context.Context, rate int64) func(bytes int) bool {
	unthrottled := 0
	return func(bytes int) bool {
		s.bytes.Add(uint64(bytes))
		unthrottled += bytes
		if unthrottled >= throttleBatchBytes {
			await.Sleep(ctx, time.Duration(float64(unthrottled)/float64(rate)*float64(time.Second)))
			unthrottled = 0
		}
		return ctx.Err() == nil
	}
}

// NoteDamage starts an urgent scrub if err means that spilled tasks could not be read.
func (h *Healer) NoteDamage(err error) {
	if _, ok := errors.AsType[*fsm.SpillError](err); ok {
		h.scrubber.urgentScrubRequested.Notify()
	}
}

// ReportDamage logs and counts corruption that the caller handles itself. It also starts an urgent
// scrub, because the disk may have more.
func (h *Healer) ReportDamage(kind string, err error) {
	h.recordDamage(kind, err)
	h.scrubber.urgentScrubRequested.Notify()
}

// recordDamage logs and counts a corruption.
func (h *Healer) recordDamage(kind string, err error) {
	h.scrubber.found.Add(1)
	h.Log.Warn("damaged data found: check the disk", slog.String("data", kind), slog.Any("err", err))
}

// runScrubber runs scrubs and repairs until ctx is done. It then abandons any read that hangs.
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
		rate := int64(0) // 0 means that only repairs are due
		select {
		case <-next.C:
			rate = h.ScrubRate
		case <-h.scrubber.urgentScrubRequested:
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

// scrubAll verifies all files once. That takes hours for a large state, so each repair starts as
// soon as the corruption is found.
func (h *Healer) scrubAll(ctx context.Context, throttle func(bytes int) bool) {
	s := &h.scrubber
	isNew := func(known bool, kind string, err error) bool {
		if err == nil || known || ctx.Err() != nil {
			return false
		}
		s.hasUnrepairedDamage.Store(true)
		h.recordDamage(kind, err)
		return true
	}
	if isNew(s.badIdentity, "identity", h.Dir.CheckIdentity()) {
		s.badIdentity = true
		h.repairAll(ctx)
	}
	// Check the stored Raft term and vote. The scrubber cannot repair them, but the damage may
	// disappear when they are next written.
	stableErr := h.Store.CheckStable()
	s.badStableStore = isNew(s.badStableStore, "term and vote", stableErr) || (s.badStableStore && stableErr != nil)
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

// damagedBlocks verifies the state's blocks on disk, and yields the corrupt ones. It references
// only one block at a time, so that it does not keep files from being deleted.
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
			if err := b.Check(&buf); (err != nil && !yield(b, err)) || !throttle(b.Size()) {
				return
			}
			cursor = next
		}
	}
}
