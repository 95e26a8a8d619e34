package leader

import (
	"log/slog"
	"maps"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// When an attempt ends without success, the leader writes the attempt's last progress to the log,
// so that the task's record shows how far it got. That takes a command of its own, because an
// attempt that times out or loses its worker ends without a report. A leader change in between
// loses the progress.

// queueLastProgress queues the progress of a task for saveLastProgress, if the attempt that has
// reported it has ended without success. The caller must hold State.mu.
func (v *liveStore) queueLastProgress(m *fsm.Machine, t *fsm.Task) {
	if v.taskCount.Load() == 0 || t.State == fsm.Succeeded {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	live := v.tasks[t.ID]
	if live == nil || live.progress == nil || live.progress == live.queuedProgress {
		return
	}
	if t.KeepsProgressOf(live.progress.Fence) {
		live.queuedProgress = live.progress
		v.unsavedProgress[t.ID] = live.progress
		v.progressQueued.Notify()
	}
}

// takeUnsavedProgress removes and returns all queued progress, in the order of the task ids.
func (v *liveStore) takeUnsavedProgress() (items []*fsmpb.AttemptProgress) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(v.unsavedProgress)) {
		p := v.unsavedProgress[id]
		items = append(items, &fsmpb.AttemptProgress{
			Task: id, Fence: p.Fence, FractionBits: math.Float64bits(p.Fraction), Done: p.Done, Total: p.Total,
			Message: p.Message, At: p.At,
		})
	}
	clear(v.unsavedProgress)
	return items
}

// saveLastProgress proposes the queued progress. It runs until the leadership closes.
func (l *leadership) saveLastProgress() {
	for {
		select {
		case <-l.live.progressQueued:
		case <-l.closed:
			return
		}
		for items := range slices.Chunk(l.live.takeUnsavedProgress(), fsm.MaxBatch) {
			save := &fsmpb.SaveProgress{Items: items}
			cmd := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_SaveProgress{SaveProgress: save}}
			if _, _, err := l.propose(l.ctx, cmd, applyHooks{}); err != nil {
				l.e.log.Debug("failed to save the progress of failed attempts", slog.Any("err", err))
			}
		}
	}
}

// queueLateProgress queues the progress that has arrived after the end of its attempt.
func (l *leadership) queueLateProgress(progress []*Progress) {
	if len(progress) == 0 {
		return
	}
	state := l.e.state
	state.mu.RLock()
	defer state.mu.RUnlock()
	for _, p := range progress {
		if t, _ := state.machine.Task(p.Task); t != nil {
			l.live.queueLastProgress(state.machine, t)
		}
	}
}
