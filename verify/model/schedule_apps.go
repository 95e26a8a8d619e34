package model

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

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

// anyApp is the application of the workers that name none, from feature level 8 on.
const anyApp = "*"

// storedName returns the name of the schedule that a request addresses. From feature level 8 on, a
// declaration gets a longer name if its own belongs to another queue or kind.
func (m *Machine) storedName(c *fsmpb.SetSchedule) string {
	name, task := c.GetSchedule(), c.GetTask()
	if m.level < 8 || (c.GetKeepOwner() && c.GetApp() == "") {
		return name
	}
	qualified := task.GetQueue() + "." + name
	digest := sha256.Sum256([]byte(task.GetQueue() + "/" + name + "/" + task.GetKind()))
	if len(qualified) > 119 {
		panic(unmodelled("a long schedule name"))
	}
	names := []string{name, qualified, fmt.Sprintf("%s-%x", qualified, digest[:4])}
	isNamesake := func(s *Schedule) bool {
		return s != nil && s.DeclaredName == name && s.spec.GetTask().GetQueue() == task.GetQueue()
	}
	isNamed := c.GetApp() != "" && c.GetApp() != anyApp
	for _, rule := range []func(*Schedule) bool{
		func(s *Schedule) bool { return isNamesake(s) && s.spec.GetTask().GetKind() == task.GetKind() },
		func(s *Schedule) bool { return isNamesake(s) && isNamed && s.App != anyApp },
		func(s *Schedule) bool { return s == nil && c.GetRevision() != "" },
	} {
		if i := slices.IndexFunc(names, func(n string) bool { return rule(m.schedules[n]) }); i >= 0 {
			return names[i]
		}
	}
	return name
}

// declare handles a request c with an application for an existing schedule. spec is the request in its
// stored form. If the outcome is "", the schedule gets the returned spec.
func (m *Machine) declare(s *Schedule, spec, c *fsmpb.SetSchedule) (_ *fsmpb.SetSchedule, outcome string) {
	stored := s.spec.GetTask()
	isOtherSchedule := stored.GetQueue() != spec.GetTask().GetQueue() || s.DeclaredName != c.GetSchedule() ||
		(spec.GetApp() == anyApp && stored.GetKind() != spec.GetTask().GetKind())
	hasOtherApp := !slices.Contains([]string{"", anyApp, spec.GetApp()}, s.App) && spec.GetApp() != anyApp
	if isOtherSchedule || hasOtherApp {
		return nil, "SCHEDULE_TAKEN" // the API reports SCHEDULE_EXISTS
	}
	if m.level >= 8 && s.Revision == spec.GetRevision() && !c.GetReplace() { // an edit stays
		spec = proto.CloneOf(s.spec)
		spec.App = c.GetApp()
	}
	switch {
	case proto.Equal(s.spec, spec) && (!m.isOrphaned(s) || m.isProtectedFromCaller(s)):
		return nil, "EXISTING"
	case s.Revision != spec.GetRevision() && m.isRevisionDeclared(s) && !c.GetReplace():
		return nil, "EXISTING"
	case m.isProtectedFromCaller(s):
		return nil, "SCHEDULE_EXISTS"
	}
	return spec, ""
}

// edit handles an operator's edit of an application's schedule. It gives spec the schedule's owner, and
// returns the token that the schedule has afterwards. The outcome is "" if the edit is accepted.
func (m *Machine) edit(s *Schedule, spec *fsmpb.SetSchedule, replace bool) (maker uint64, outcome string) {
	spec.App, spec.Revision = s.App, s.Revision
	mayReplace := replace && !m.isProtectedFromCaller(s)
	switch stored := s.spec.GetTask(); {
	case stored.GetQueue() != spec.GetTask().GetQueue(), stored.GetKind() != spec.GetTask().GetKind():
		return 0, "SCHEDULE_DECLARED"
	case mayReplace && m.isOrphaned(s):
		return m.caller.number(), ""
	case proto.Equal(s.spec, spec):
		return 0, "EXISTING"
	case !mayReplace:
		return 0, "SCHEDULE_EXISTS"
	}
	return s.Maker, ""
}

// speaksFor reports whether a session has a schedule's application, and serves its queue. Without a named
// application, the session must also run the schedule's kind.
func (o *session) speaksFor(s *Schedule) bool {
	task := s.spec.GetTask()
	lacksKind := s.App == anyApp && len(o.caps.kinds) > 0 && !slices.Contains(o.caps.kinds, task.GetKind())
	return s.App != "" && o.app == s.App && o.serves(task.GetQueue()) && !lacksKind
}

// revisionOf returns the revision of a schedule in a session's code, if that has the schedule.
func (o *session) revisionOf(s *Schedule) (revision string, ok bool) {
	key := s.spec.GetTask().GetQueue() + "/" + s.DeclaredName + "/"
	if o.app == anyApp {
		key += s.spec.GetTask().GetKind()
	}
	if _, ok := o.declared[key]; !ok {
		key = s.DeclaredName
	}
	revision, ok = o.declared[key]
	return revision, ok
}

// isRevisionDeclared reports whether a session still declares the stored revision of a schedule.
func (m *Machine) isRevisionDeclared(s *Schedule) bool {
	for _, o := range m.sessions {
		if revision, ok := o.revisionOf(s); ok && revision == s.Revision && o.speaksFor(s) {
			return true
		}
	}
	return false
}

// noteCode handles a session that has opened or may have changed. before is its earlier state. A new or
// changed session stands for the newest code.
func (m *Machine) noteCode(before, o *session) {
	isSameQueue := func(a, b *fsmpb.QueueWeight) bool { return proto.Equal(a, b) }
	isSame := before.app == o.app && maps.Equal(before.declared, o.declared) && slices.EqualFunc(before.queues, o.queues, isSameQueue) &&
		slices.Equal(slices.Sorted(slices.Values(before.caps.kinds)), slices.Sorted(slices.Values(o.caps.kinds)))
	for _, s := range m.schedules {
		if m.level >= 8 && !isSame && o.speaksFor(s) {
			_, s.isInNewestCode = o.revisionOf(s)
		}
	}
	m.updateDormancy()
}

// continuesPausedDeclaration reports whether a request for a new schedule declares one whose name and kind
// belong to a paused declaration of the same token.
func (m *Machine) continuesPausedDeclaration(c *fsmpb.SetSchedule) bool {
	isPausedTwin := func(s *Schedule) bool {
		return s.Paused && s.Revision != "" && s.Maker == m.caller.number() && s.DeclaredName == c.GetSchedule() && s.spec.GetTask().GetKind() == c.GetTask().GetKind()
	}
	return m.level >= 8 && c.GetRevision() != "" && slices.ContainsFunc(slices.Collect(maps.Values(m.schedules)), isPausedTwin)
}

// adopt gives an applied declaration to the first application, by name, of the sessions that declare it.
func (m *Machine) adopt(s *Schedule) {
	var apps []string
	for _, o := range m.sessions {
		claimed := *s
		claimed.App = o.app
		if _, ok := o.revisionOf(s); ok && o.speaksFor(&claimed) {
			apps = append(apps, o.app)
		}
	}
	if len(apps) > 0 {
		s.App, s.isInNewestCode = slices.Min(apps), true
		s.spec.App = s.App
	}
}

// updateDormancy decides which schedules are dormant, after a change of a session or a schedule.
func (m *Machine) updateDormancy() {
	for _, s := range m.schedules {
		if s.App == "" && s.Revision != "" {
			m.adopt(s)
		}
		sessions, declared := 0, false
		for _, o := range m.sessions {
			if _, ok := o.revisionOf(s); o.speaksFor(s) {
				sessions, declared = sessions+1, declared || ok
			}
		}
		switch {
		case declared || s.App == "" || (sessions == 0 && s.isInNewestCode):
			s.DormantSince = 0
		case sessions > 0 && s.DormantSince == 0:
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
