package leader

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A worker that has lost its power or its network is still assigned tasks until its session
// expires. Those with short timeouts time out before then, and would lose an attempt that nobody
// has received. Silence alone does not show that, because a handler can block its whole process.
// So a worker can promise to acknowledge each assignment with a short timeout: with any message on
// its stream, or with a heartbeat if it polls. A push worker is asked. The leader names the attempts
// that time out without an acknowledgement (see fsm.Attempt.Unconfirmed).

// Acknowledge records a message from a worker that acknowledges its assignments. It must not be
// called for any other worker.
func (s *Stream) Acknowledge() { s.l.acknowledge(s.session) }

func (l *leadership) acknowledge(s *session) { s.acknowledgedAt.Store(l.e.clock.Now()) }

// hasShortTimeout reports whether an attempt may time out before its session expires.
func hasShortTimeout(t *fsm.Task, ttl time.Duration) bool { return t.Timeout < 2*int64(ttl) }

// requestAcknowledgement makes a call that a push worker answers at once. The worker ignores the
// outcome, because no attempt has its fencing token.
func (k *pushLink) requestAcknowledgement(ctx context.Context) {
	if k.sendOutcomes(ctx, []TaskOutcome{{}}) {
		k.stream.Acknowledge()
	}
}

// noteTimeout queues a command if the worker has not acknowledged an attempt that has timed out.
// The caller must hold l.mu.
func (l *leadership) noteTimeout(s *session, t *fsm.Task) {
	acknowledgedAt := s.acknowledgedAt.Load()
	needsAcknowledgement := acknowledgedAt != 0 && hasShortTimeout(t, s.ttl)
	if needsAcknowledgement && acknowledgedAt < t.StartedAt {
		s.unconfirmed = append(s.unconfirmed, t.Fence)
		if len(s.unconfirmed) == 1 {
			l.unconfirmedToRecord = append(l.unconfirmedToRecord, s)
		}
	}
}

// addUnconfirmedAttempts adds the commands of noteTimeout to the entry.
func (l *leadership) addUnconfirmedAttempts(d *entryDraft) {
	for _, s := range l.unconfirmedToRecord {
		update := &fsmpb.UpdateSession{Session: s.id, Unconfirmed: s.unconfirmed}
		s.unconfirmed = nil
		cmd := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_UpdateSession{UpdateSession: update}}
		l.commandsByPhase[phaseSession] = append(l.commandsByPhase[phaseSession], entryCommand{cmd: cmd})
		d.add(len(l.principal)+24+10*len(update.Unconfirmed), 1)
	}
	l.unconfirmedToRecord = nil
}
