package leader

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A polling worker does not report its stuck handlers, as a streaming worker does. The leader
// infers them: a handler is stuck if the worker's heartbeats still list its attempt
// stuckThreshold after the leader has first told the worker to abort it.
const stuckThreshold = time.Second

// findStuckHandlers notes the aborts that a polling worker is about to be sent. It returns the
// worker's stuck handlers if they differ from those in the session's record, and otherwise nil. The
// caller must hold l.mu.
func (l *leadership) findStuckHandlers(s *session, rec *fsm.Session, aborts []Abort) *fsmpb.StuckSlots {
	if !rec.Pull || len(aborts)+len(s.abortedAt)+len(rec.StuckHandlers) == 0 {
		return nil
	}
	var recorded []uint64 // sorted
	for _, h := range rec.StuckHandlers {
		recorded = append(recorded, h.Fence)
	}
	now := l.e.mono()
	abortedAt := make(map[uint64]time.Duration)
	var stuck []uint64
	for _, a := range aborts[:min(len(aborts), rec.Slots)] {
		since, known := s.abortedAt[a.Fence]
		if !known {
			since = now
		}
		abortedAt[a.Fence] = since
		_, wasStuck := slices.BinarySearch(recorded, a.Fence) // possibly under an earlier leader
		if wasStuck || now-since >= stuckThreshold {
			stuck = append(stuck, a.Fence)
		}
	}
	s.abortedAt = abortedAt
	slices.Sort(stuck)
	if slices.Equal(stuck, recorded) {
		return nil
	}
	return &fsmpb.StuckSlots{Fences: stuck}
}

// recordStuckHandlers writes a polling worker's stuck handlers to the log. If that fails, the
// worker's next heartbeat causes another try.
func (l *leadership) recordStuckHandlers(ctx context.Context, rec *fsm.Session, stuck *fsmpb.StuckSlots) {
	cmd := updateSessionCommand(ctx, rec.Worker, &fsmpb.UpdateSession{Session: rec.ID, Stuck: stuck})
	if _, _, err := l.propose(ctx, cmd, applyHooks{}); err != nil {
		l.e.log.Debug("failed to record stuck handlers", slog.String("worker", rec.Worker), slog.Any("err", err))
	}
}
