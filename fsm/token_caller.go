package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// This file checks a command against the token of its caller, the client that sent it. A caller has
// no token if it used the cluster key, or if the cluster has no key. Such a caller may do
// everything, and so may the leader in its own commands.
//
// Whether a token may submit to a queue or cancel a task is decided before the command is proposed,
// and the command carries the revision of the token that was checked. This file has the checks that
// only the state machine can make, such as which token owns a worker or an id.

// identifyCaller sets the caller of the command being applied. It returns false if the caller's
// token has been removed or changed since its permissions were checked.
func (m *Machine) identifyCaller(c *fsmpb.Command) bool {
	m.principal, m.caller = c.Principal, nil
	if c.Token == 0 {
		return true
	}
	m.caller = m.allTokens.Numbered(c.Token)
	return m.caller != nil && (c.TokenRevision == 0 || c.TokenRevision == m.caller.Revision)
}

// callerToken returns the number of the caller's token, or 0 if the caller has none.
func (m *Machine) callerToken() uint64 {
	if m.caller == nil {
		return 0
	}
	return m.caller.Number
}

// callerMay reports whether the caller has a role in a queue.
func (m *Machine) callerMay(role rights.Role, queue string) bool {
	return m.caller == nil || m.caller.Rights.May(role, queue)
}

// callerMayOperate reports whether the caller may cancel or replace a task.
func (m *Machine) callerMayOperate(t *Task) bool {
	return m.caller == nil || t.Maker == m.caller.Number || m.callerMay(rights.Operate, t.Queue)
}

// callerMaySee reports whether the caller may learn about the task with this id. creator is the
// number of the token that submitted the task, and that token may always see it. If the task has
// been trimmed, its queue is unknown, so any other token must be allowed to watch all queues.
func (m *Machine) callerMaySee(id, creator uint64) bool {
	if m.caller == nil || creator == m.caller.Number {
		return true
	}
	t, _ := m.Task(id)
	if t == nil {
		return m.caller.Rights.Everywhere(rights.Watch)
	}
	return t.Maker == m.caller.Number || m.caller.Rights.May(rights.Watch, t.Queue)
}

// clientKey returns the key under which Machine.clients stores a client's calls, in order to
// recognize repeated ones. The key includes the caller's token, so the same client id with another
// token is a different client.
func clientKey(call *fsmpb.Call, token uint64) string {
	if token == 0 {
		return string(call.GetClient())
	}
	return string(binary.BigEndian.AppendUint64(slices.Clip(call.GetClient()), token))
}

// BelongsToOther reports whether a worker belongs to a token other than the given one. It is false
// if token is 0. A worker belongs to the token of its last process, for as long as both the worker
// and that token exist.
func (m *Machine) BelongsToOther(worker string, token uint64) bool {
	w := m.sessions.workerStates[worker]
	return token != 0 && w != nil && w.rec.token != 0 && w.rec.token != token && m.allTokens.Numbered(w.rec.token) != nil
}

// isForeignWorker reports whether a worker belongs to a token other than the caller's.
func (m *Machine) isForeignWorker(worker string) bool {
	return m.caller != nil && m.BelongsToOther(worker, m.caller.Number)
}

// claimWorker makes the caller's token the owner of a session's worker.
func (m *Machine) claimWorker(s *sessionState) {
	s.token = m.callerToken()
	if m.sessions.workerStates[s.rec.Worker].rec.token != s.token {
		m.updateWorker(m.sessions.workerStates[s.rec.Worker], func(_ *workerState, rec *workerRecord) { rec.token = s.token })
	}
}

// sessionHasWorkRole reports whether the token of a session's worker may work on a queue.
func (m *Machine) sessionHasWorkRole(s *sessionState, queue string) bool {
	if s.token == 0 {
		return true
	}
	t := m.allTokens.Numbered(s.token)
	return t != nil && t.Rights.May(rights.Work, queue)
}

// broadcastMayReach reports whether a broadcast is permitted to run on a session's worker. t is the
// broadcast, or one of the tasks that it creates for each worker. The worker's token must have the
// work role in the broadcast's queue.
//
// From feature level 4 on, the submitter must also be able to send ordinary tasks to that worker.
// The worker must therefore serve the broadcast's queue, or another queue to which the submitter's
// token may currently submit a task of this kind.
func (m *Machine) broadcastMayReach(t *Task, s *sessionState) bool {
	if !m.sessionHasWorkRole(s, t.Queue) {
		return false
	}
	if t.Maker == 0 || !m.atLevel(feature.TokenReach) {
		return true
	}
	role, creator := roleToSubmit(t.Kind), m.allTokens.Numbered(t.Maker)
	return slices.ContainsFunc(s.rec.Queues, func(q QueueWeight) bool {
		return q.Queue == t.Queue || (creator != nil && creator.Rights.May(role, q.Queue))
	})
}

func roleToSubmit(kind string) rights.Role {
	if kind == KindCommand {
		return rights.Command
	}
	return rights.Submit
}

// callerMayAdopt reports whether the caller may become the new owner of a schedule. That requires
// that the token that owned the schedule no longer exists.
func (m *Machine) callerMayAdopt(s *Schedule) bool {
	return m.atLevel(feature.OrphanAdoption) && s.Maker != 0 && m.allTokens.Numbered(s.Maker) == nil && m.callerMayControl(s)
}

// creatorMayFire reports whether the token that created a schedule is still permitted to submit the
// schedule's task and follow-ups. It returns true if that token no longer exists. The schedules
// that must not continue were already paused when the token was removed.
func (m *Machine) creatorMayFire(s *Schedule) bool {
	creator := m.allTokens.Numbered(s.Maker)
	return creator == nil || m.mayFire(creator, s)
}

func (m *Machine) mayFire(token *Token, s *Schedule) bool {
	return !m.atLevel(feature.TokenReach) || !slices.ContainsFunc(
		append(s.Task.Callbacks(), s.Task),
		func(spec *fsmpb.TaskSpec) bool {
			return !token.Rights.May(roleToSubmit(spec.GetKind()), queueName(spec.GetQueue()))
		})
}

// callerMayControl reports whether the caller may replace or delete a schedule. The API layer has
// checked that too, but the name may have passed to another token's schedule since.
func (m *Machine) callerMayControl(s *Schedule) bool {
	return !m.atLevel(feature.TokenReach) || m.callerMay(rights.Operate, queueName(s.Task.GetQueue())) || s.Maker == m.caller.Number
}

// isSessionAuthorized reports whether the token of a session's worker may work on every queue that
// the session serves or holds a task of. A session can hold a task of a queue that it does not
// serve, if a broadcast created that task for it.
func (m *Machine) isSessionAuthorized(s *sessionState) bool {
	for _, q := range s.rec.Queues {
		if !m.sessionHasWorkRole(s, q.Queue) {
			return false
		}
	}
	for _, id := range s.taskIDByFence.All() {
		if t, _ := m.tasks.Get(id); !m.sessionHasWorkRole(s, t.Queue) {
			return false
		}
	}
	return true
}

// closeUnauthorizedSessions closes the sessions of these tokens that have lost a permission they
// need. Their tasks return to the queues, as if an operator had removed the workers. It also
// removes the push addresses of the tokens that no longer exist.
func (m *Machine) closeUnauthorizedSessions(tokens ...*Token) {
	changed := make(map[uint64]bool, len(tokens))
	for _, t := range tokens {
		changed[t.Number] = true
	}
	var unauthorized []*sessionState
	m.sessions.records.Scan(func(id uint64, rec *sessionRecord) bool {
		if s := m.sessions.statesByID[id]; changed[s.token] && rec.Ending == CauseNone && !m.isSessionAuthorized(s) {
			unauthorized = append(unauthorized, s)
		}
		return true
	})
	for _, t := range tokens {
		if m.allTokens.Numbered(t.Number) == nil {
			m.removePushAddressesOfToken(t.Number)
		}
	}
	for _, s := range unauthorized {
		m.markSessionClosed(s, CauseRevoked)
		m.requeueTasksOfClosedSession(s, m.workBudget)
	}
}

// pauseSchedulesOf pauses the schedules of a token that was removed or has expired. If all is
// false, it pauses only those that the token was no longer allowed to run, which would otherwise
// start firing again once the token is gone.
func (m *Machine) pauseSchedulesOf(token *Token, all bool) {
	for _, old := range m.schedules.records.Values() {
		if old.Maker == token.Number && (!old.Paused || old.PausedByRestore) && (all || !m.mayFire(token, old)) {
			s := *old
			s.Paused = true
			s.PausedByRestore = false
			m.putScheduleAndResetFireTimes(old, &s)
		}
	}
}
