package leader

import (
	"context"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A handler can block its whole process, for example Node's event loop. Another thread then keeps
// the session alive with heartbeats, so that the handler's task does not start elsewhere. The
// process reads no assignments meanwhile, and each of them would wait until its timeout.

// Blocked handles a heartbeat which says that the worker cannot receive assignments. The worker gets
// none until it attaches or polls again. held lists the fencing tokens of the attempts that it has
// received, and its other attempts return to their queues. Below feature level 8, nothing happens.
func (e *Engine) Blocked(ctx context.Context, worker, boot string, held []uint64) error {
	l, err := e.activeLeadership()
	if err != nil || l.featureLevel() < feature.Supervision {
		return err
	}
	update, err := l.disconnectBlockedWorker(ctx, worker, boot, held)
	if err != nil || len(update.Unreceived) == 0 {
		return err
	}
	_, _, err = l.propose(ctx, updateSessionCommand(ctx, worker, update), applyHooks{})
	return err
}

// disconnectBlockedWorker ends a worker's stream or poll, and returns the command for the attempts that
// it has not received. An assignment that is still on its way into the log is left for the next
// heartbeat.
func (l *leadership) disconnectBlockedWorker(ctx context.Context, worker, boot string, held []uint64) (*fsmpb.UpdateSession, error) {
	state := l.e.state
	state.mu.RLock()
	defer state.mu.RUnlock()
	if err := TokenFromContext(ctx).checkWorkerOwner(state.machine, worker); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sessionsByWorker[worker]
	if s == nil || s.bootID != boot {
		return nil, &RejectedError{Outcome: fsm.NoSession}
	}
	// A draining worker gets no tasks anyway, and its session would end with its stream.
	if s.stream != nil && !s.draining {
		l.closeStream(s.stream, &NotLeaderError{}) // as in a failover, after which every worker attaches again
	}
	if s.poll != nil {
		l.failPoll(s.poll, &NotLeaderError{})
	}
	isReceived := make(map[uint64]bool, len(held))
	for _, fence := range held {
		isReceived[fence] = true
	}
	update := &fsmpb.UpdateSession{Session: s.id}
	for t := range state.machine.HeldTasks(s.id) {
		if !isReceived[t.Fence] {
			update.Unreceived = append(update.Unreceived, t.Fence)
		}
	}
	return update, nil
}
