package model

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 7 on, a schedule can belong to an application, whose workers declare it
// (docs/reference/schedules.md).

// dormantRetention is how long a schedule stays dormant before it is deleted.
const dormantRetention = 7 * 24 * hour

// Declarations returns a session's application, and the revision of each schedule that it declares.
// The session must exist, and the caller must not change the map.
func (m *Machine) Declarations(session uint64) (app string, revisions map[string]string) {
	return m.sessions[session].app, m.sessions[session].declared
}

// declarationOutcome returns the outcome of a request with an application for an existing schedule,
// or "" if the request replaces the schedule. spec is the request in its stored form.
func (m *Machine) declarationOutcome(s *Schedule, spec *fsmpb.SetSchedule, replace bool) string {
	switch {
	case s.spec.GetTask().GetQueue() != spec.GetTask().GetQueue(), s.App != "" && s.App != spec.GetApp():
		return "SCHEDULE_TAKEN" // the API reports SCHEDULE_EXISTS
	case proto.Equal(s.spec, spec) && (!m.isOrphaned(s) || m.isProtectedFromCaller(s)):
		return "EXISTING"
	case s.Revision != spec.GetRevision() && m.isRevisionDeclared(s) && !replace:
		return "EXISTING"
	case m.isProtectedFromCaller(s):
		return "SCHEDULE_EXISTS"
	}
	return ""
}

// appSessions returns the sessions that have a schedule's application and serve its queue.
func (m *Machine) appSessions(s *Schedule) (sessions []*session) {
	for o := range maps.Values(m.sessions) {
		if s.App != "" && o.app == s.App && o.serves(s.spec.GetTask().GetQueue()) {
			sessions = append(sessions, o)
		}
	}
	return sessions
}

// isRevisionDeclared reports whether a session still declares the stored revision of a schedule.
func (m *Machine) isRevisionDeclared(s *Schedule) bool {
	for _, o := range m.appSessions(s) {
		if revision, ok := o.declared[s.spec.GetSchedule()]; ok && revision == s.Revision {
			return true
		}
	}
	return false
}

// updateDormancy decides which schedules are dormant, after a change of a session or a schedule.
func (m *Machine) updateDormancy() {
	for name, s := range m.schedules {
		sessions, declared := m.appSessions(s), false
		for _, o := range sessions {
			_, ok := o.declared[name]
			declared = declared || ok
		}
		switch {
		case declared || s.App == "":
			s.DormantSince = 0
		case len(sessions) > 0 && s.DormantSince == 0:
			s.DormantSince = m.now
		}
	}
}

// deleteDormantSchedules deletes the schedules that have been dormant for dormantRetention.
func (m *Machine) deleteDormantSchedules() {
	maps.DeleteFunc(m.schedules, func(_ string, s *Schedule) bool {
		return s.DormantSince != 0 && s.DormantSince+dormantRetention <= m.now
	})
}
