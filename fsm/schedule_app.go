package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// An application owns the schedules that its code declares. Each of its sessions lists the names
// and revisions in its worker's code, and counts for the schedules of the queues that it serves:
//
//   - The stored definition stays while a session declares its revision. During a rolling
//     deployment, it therefore changes once, when the last old worker has gone.
//   - A schedule is dormant while there are sessions, and none declares it. It keeps its next fire
//     time, so after a rollback the misfire policy decides on the times that have passed.
//   - Without sessions nothing changes, so workers can scale to zero.

// KeepDormant is how long a schedule stays dormant before it is deleted.
const KeepDormant = 7 * 24 * 3600 * Second

// checkDeclaration is checkReplacement for a schedule s that an application declares.
func (m *Machine) checkDeclaration(old, s *Schedule, replace bool) Outcome {
	if s.queue() != old.queue() || (old.App != "" && old.App != s.App) {
		return ScheduleTaken
	}
	isIdentical := old.App == s.App && old.Revision == s.Revision && s.hasSameSettings(old)
	switch {
	case isIdentical && !m.callerMayAdopt(old):
		return Existing
	case old.Revision != s.Revision && !replace && m.isRevisionDeclared(old):
		return Existing
	case !m.callerMayControl(old):
		return ScheduleExists
	}
	return Accepted
}

// isRevisionDeclared reports whether a session declares the stored revision of a schedule.
func (m *Machine) isRevisionDeclared(s *Schedule) bool {
	return slices.ContainsFunc(m.sessionsOfApp(s.App), func(session *sessionRecord) bool {
		revision, ok := session.Schedules[s.Name]
		return ok && revision == s.Revision && session.serves(s.queue())
	})
}

// sessionsOfApp returns the open sessions of an application, in no particular order. It returns
// none for the empty name.
func (m *Machine) sessionsOfApp(app string) (sessions []*sessionRecord) {
	if app == "" {
		return nil
	}
	for _, s := range m.sessions.statesByID { // order-free: callers only ask whether any session matches
		if s.rec.App == app && s.rec.Ending == CauseNone {
			sessions = append(sessions, s.rec)
		}
	}
	return sessions
}

func (s *Session) serves(queue string) bool {
	return slices.ContainsFunc(s.Queues, func(q QueueWeight) bool { return q.Queue == queue })
}

// updateDormancyOfApp updates the schedules of an application after its sessions have changed.
func (m *Machine) updateDormancyOfApp(app string) {
	sessions := m.sessionsOfApp(app)
	if len(sessions) == 0 {
		return
	}
	for _, s := range m.schedules.records.Values() {
		if s.App == app {
			m.updateDormancy(s, sessions)
		}
	}
}

// updateDormancyOf updates a schedule after its definition has changed.
func (m *Machine) updateDormancyOf(name string) {
	s, _ := m.schedules.records.Get(name)
	m.updateDormancy(s, m.sessionsOfApp(s.App))
}

// updateDormancy makes a stored schedule dormant, or wakes it, as the sessions of its application
// require.
func (m *Machine) updateDormancy(old *Schedule, sessions []*sessionRecord) {
	isWanted := old.App == ""
	isServed := false
	for _, session := range sessions {
		if !session.serves(old.queue()) {
			continue
		}
		isServed = true
		if _, ok := session.Schedules[old.Name]; ok {
			isWanted = true
			break
		}
	}
	switch {
	case isWanted && old.DormantSince != 0:
		m.setDormantSince(old, 0, ScheduleWoken)
	case !isWanted && isServed && old.DormantSince == 0:
		m.setDormantSince(old, m.now, ScheduleDormant)
	}
}

func (m *Machine) setDormantSince(old *Schedule, since int64, event EventKind) {
	s := *old
	s.DormantSince = since
	m.putSchedule(old, &s)
	m.emit(Event{Kind: event, Name: s.Name})
}

// removalDueTime returns the time at which a tick must delete a dormant schedule, or 0 for never. s
// may be nil.
func (s *Schedule) removalDueTime() int64 {
	if s == nil || s.DormantSince == 0 {
		return 0
	}
	return base.AddTime(s.DormantSince, KeepDormant)
}

// removeDormantSchedule is called by a tick to delete a schedule that has been dormant for
// KeepDormant.
func (m *Machine) removeDormantSchedule(name string) {
	old, _ := m.schedules.records.Get(name)
	m.workBudget--
	m.schedules.records.Delete(name)
	m.indexSchedule(old, nil)
	m.emit(Event{Kind: ScheduleExpired, Name: name})
}
