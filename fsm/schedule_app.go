package fsm

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// An application owns the schedules that its code declares. Each of its sessions lists the
// schedules and revisions in its worker's code, and counts for the schedules of the queues that it
// serves:
//
//   - The stored definition stays while a session declares its revision. During a rolling
//     deployment, it therefore changes once, when the last old worker has gone.
//   - A schedule is dormant while there are sessions, and none declares it. It keeps its next fire
//     time, so after a rollback the misfire policy decides on the times that have passed.
//   - Without sessions a schedule does not become dormant, so workers can scale to zero. It wakes if
//     the newest code has it, because only its tasks can make an autoscaler start that code.
//   - A deployment can apply a declaration without an application. The schedule then goes to the
//     application of a session that declares it, whose token need not be allowed to store it.

// KeepDormant is how long a schedule stays dormant before it is deleted.
const KeepDormant = 7 * 24 * 3600 * Second

// CodeOwner is the application of the workers that name none. They may belong to many services, so
// such a session counts only for the schedules whose kind it runs.
const CodeOwner = "*"

func isNamedApp(app string) bool { return app != "" && app != CodeOwner }

// checkDeclaration is checkReplacement for a schedule s that an application declares.
func (m *Machine) checkDeclaration(old, s *Schedule, replace bool) Outcome {
	hasOtherApp := isNamedApp(old.App) && isNamedApp(s.App) && old.App != s.App
	hasOtherKind := s.App == CodeOwner && s.Task.GetKind() != old.Task.GetKind()
	if s.queue() != old.queue() || s.declaredName() != old.declaredName() || hasOtherApp || hasOtherKind {
		return ScheduleTaken
	}
	// An operator's edit keeps the revision, and so lasts until the declaration changes.
	keepsEdit := old.Revision == s.Revision && !replace && m.atLevel(feature.CodeOwners)
	if keepsEdit {
		s.copyDefinition(old)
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

// StoredAsDeclared returns the schedule that a command declares, if applying the command without Replace
// would change nothing, whoever sends it. Otherwise it returns nil. It reads only the command's name,
// application, revision, queue and kind.
func (m *Machine) StoredAsDeclared(c *fsmpb.SetSchedule) *Schedule {
	s := m.Schedule(m.StoredScheduleName(c))
	if s == nil || !m.atLevel(feature.CodeOwners) {
		return nil
	}
	hasSameTask := s.queue() == queueName(c.GetTask().GetQueue()) && s.Task.GetKind() == c.GetTask().GetKind()
	hasSameDeclaration := s.declaredName() == c.GetSchedule() && s.App == c.GetApp() && s.Revision == c.GetRevision()
	isOrphan := s.Maker != 0 && m.allTokens.Numbered(s.Maker) == nil
	if hasSameTask && hasSameDeclaration && s.InNewestCode && s.DormantSince == 0 && !isOrphan {
		return s
	}
	return nil
}

// prepareEdit is checkReplacement for an operator's edit of an application's schedule. It gives s the
// owners of old. With the operator's token, the application could no longer change its schedule.
func (m *Machine) prepareEdit(old, s *Schedule, replace bool) Outcome {
	if s.queue() != old.queue() || s.Task.GetKind() != old.Task.GetKind() {
		return ScheduleDeclared
	}
	s.App, s.Revision = old.App, old.Revision
	adopts := replace && m.callerMayAdopt(old)
	if !adopts {
		s.Maker = old.Maker
	}
	switch {
	case s.hasSameSettings(old) && !adopts:
		return Existing
	case !replace || !m.callerMayControl(old):
		return ScheduleExists
	}
	return Accepted
}

// isRevisionDeclared reports whether a session declares the stored revision of a schedule.
func (m *Machine) isRevisionDeclared(s *Schedule) bool {
	return slices.ContainsFunc(m.sessionsWithApps(s.queue()), func(session *Session) bool {
		revision, ok := session.revisionOf(s)
		return ok && revision == s.Revision && session.countsFor(s)
	})
}

// sessionsWithApps returns the open sessions that belong to an application and serve a queue, in no
// particular order.
func (m *Machine) sessionsWithApps(queue string) (sessions []*Session) {
	for _, s := range m.sessions.statesByID { // order-free: callers only ask whether any session matches
		if s.rec.App != "" && s.rec.Ending == CauseNone && s.rec.serves(queue) {
			sessions = append(sessions, &s.rec.Session)
		}
	}
	return sessions
}

func (s *Session) serves(queue string) bool {
	return slices.ContainsFunc(s.Queues, func(q QueueWeight) bool { return q.Queue == queue })
}

// countsFor reports whether a session's code has a say about a schedule.
func (s *Session) countsFor(c *Schedule) bool {
	runsTask := c.App != CodeOwner || allowsName(s.Kinds, c.Task.GetKind())
	return c.App != "" && s.App == c.App && s.Ending == CauseNone && runsTask && s.serves(c.queue())
}

// revisionOf returns the revision with which a session declares a schedule, if it does.
func (s *Session) revisionOf(c *Schedule) (revision string, ok bool) {
	if revision, ok = s.Schedules[DeclarationKey(s.App, c.declaredName(), c.queue(), c.Task.GetKind())]; ok {
		return revision, true
	}
	revision, ok = s.Schedules[c.declaredName()]
	return revision, ok
}

// updateSchedulesOfSession updates the schedules that a session has counted for, or counts for now,
// after it has opened, changed or closed. before is a copy from before the change.
func (m *Machine) updateSchedulesOfSession(before, after *Session) {
	// All workers attach again after a failover, which must not cost a pass over the schedules each.
	if before.App+after.App == "" || after.hasSameCode(before) {
		return
	}
	var names []string
	for _, q := range slices.Concat(before.Queues, after.Queues) {
		for name := range m.schedules.ownedNamesByQueue[q.Queue] { // order-free: the names are sorted below
			if s := m.Schedule(name); before.countsFor(s) || after.countsFor(s) || s.awaitsOwner() {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	sessionsByQueue := make(map[string][]*Session)
	for _, name := range slices.Compact(names) {
		if s := m.Schedule(name); after.countsFor(s) {
			_, isDeclared := after.revisionOf(s)
			m.setInNewestCode(name, isDeclared)
		}
		m.updateDormancy(name, sessionsByQueue)
	}
}

// hasSameCode reports whether two versions of a session have the same say about all schedules.
func (s *Session) hasSameCode(o *Session) bool {
	hasSameTasks := slices.Equal(s.Queues, o.Queues) && slices.Equal(s.Kinds, o.Kinds)
	return hasSameTasks && s.App == o.App && s.Ending == o.Ending && maps.Equal(s.Schedules, o.Schedules)
}

func (m *Machine) setInNewestCode(name string, isDeclared bool) {
	if old := m.Schedule(name); old.InNewestCode != isDeclared && m.atLevel(feature.CodeOwners) {
		s := *old
		s.InNewestCode = isDeclared
		m.schedules.records.Set(name, &s) // no index depends on the flag
	}
}

// awaitsOwner reports whether a schedule was applied as a declaration, but has no application yet.
func (s *Schedule) awaitsOwner() bool { return s.App == "" && s.Revision != "" }

// adoptSchedule gives a schedule to the application of a session that declares it, if there is one, and
// returns the stored schedule. Among several applications it takes the first by name.
func (m *Machine) adoptSchedule(old *Schedule, sessions []*Session) *Schedule {
	adopted := old
	for _, session := range sessions {
		s := *old
		s.App, s.InNewestCode = session.App, true
		if _, isDeclared := session.revisionOf(&s); isDeclared && session.countsFor(&s) && (adopted == old || s.App < adopted.App) {
			adopted = &s
		}
	}
	if adopted != old {
		m.putSchedule(old, adopted)
	}
	return adopted
}

// updateDormancy makes a stored schedule dormant, or wakes it, as the sessions of its application
// require. sessionsByQueue caches the results of sessionsWithApps, and may be nil.
func (m *Machine) updateDormancy(name string, sessionsByQueue map[string][]*Session) {
	s := m.Schedule(name)
	sessions, isCached := sessionsByQueue[s.queue()]
	if !isCached && (s.App != "" || s.awaitsOwner()) {
		sessions = m.sessionsWithApps(s.queue())
		if sessionsByQueue != nil {
			sessionsByQueue[s.queue()] = sessions
		}
	}
	if s.awaitsOwner() {
		s = m.adoptSchedule(s, sessions)
	}
	isServed, isDeclared := false, false
	for _, session := range sessions {
		if !session.countsFor(s) {
			continue
		}
		isServed = true
		if _, isDeclared = session.revisionOf(s); isDeclared {
			break
		}
	}
	isWanted := s.App == "" || isDeclared || (!isServed && s.InNewestCode)
	switch {
	case isWanted && s.DormantSince != 0:
		m.setDormantSince(s, 0, ScheduleWoken)
	case !isWanted && isServed && s.DormantSince == 0:
		m.setDormantSince(s, m.now, ScheduleDormant)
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
