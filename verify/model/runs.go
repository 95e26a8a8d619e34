package model

import "slices"

// maxHistoryRuns is the length of a schedule's history.
const maxHistoryRuns = 20

// Misfire is Run.Skipped for the times that a misfire policy leaves out.
const Misfire = "MISFIRE"

// Run is an entry of a schedule's history: a finished task, or times in a row that made none.
type Run struct {
	FireTime, At int64
	Task         uint64
	State        string
	Skipped      string // why there is no task
	Count        uint64
}

// finishedRun is a task that has finished during the present command.
type finishedRun struct {
	schedule string
	run      Run
}

func (m *Machine) unfinishedRuns(schedule string) []*Task {
	return m.all.sorted(func(t *Task) bool { return t.Schedule == schedule && !t.Terminal() }, byID)
}

// forbidsOverlap reports whether a schedule promises that its tasks do not overlap.
func (m *Machine) forbidsOverlap(schedule string) bool {
	s := m.schedules[schedule]
	return m.level >= 4 && s != nil && s.spec.GetOverlap() != overlapAllow
}

// mustWaitForRuns reports whether a task that the schedule gets now, new or retried, must wait for others.
func (m *Machine) mustWaitForRuns(schedule string) bool {
	return m.forbidsOverlap(schedule) && len(m.unfinishedRuns(schedule)) > 0
}

func (m *Machine) recordFinishedRun(t *Task) {
	if t.Schedule != "" && m.level >= 4 {
		m.finishedRuns = append(m.finishedRuns, finishedRun{t.Schedule, Run{FireTime: t.FireTime, At: m.now, Task: t.ID, State: t.State}})
	}
}

func (m *Machine) recordSkip(s *Schedule, at int64, reason string) {
	if m.level < 4 {
		return
	}
	run := Run{FireTime: at, At: m.now, Skipped: reason, Count: 1}
	if n := len(s.History); n > 0 && s.History[n-1].Skipped == reason {
		run.FireTime, run.Count = s.History[n-1].FireTime, s.History[n-1].Count+1
		s.History = s.History[:n-1]
	}
	s.appendHistory(run)
}

func (s *Schedule) appendHistory(run Run) {
	s.History = append(slices.Clone(s.History[max(len(s.History)+1-maxHistoryRuns, 0):]), run)
}

// notifySchedules lets the schedules know of their finished tasks. For each, the oldest task that waits
// for its turn gets it, if no other has it.
func (m *Machine) notifySchedules() {
	for len(m.finishedRuns) > 0 {
		f := m.finishedRuns[0]
		m.finishedRuns = m.finishedRuns[1:]
		s := m.schedules[f.schedule]
		if s != nil {
			s.appendHistory(f.run)
			s.LastRun = f.run
		}
		open := m.unfinishedRuns(f.schedule)
		next := slices.IndexFunc(open, func(t *Task) bool { return t.heldBack })
		taken := slices.ContainsFunc(open, func(t *Task) bool { return !t.heldBack })
		if next < 0 || taken && (s == nil || m.forbidsOverlap(f.schedule)) {
			continue
		}
		t := open[next]
		m.touch(t)
		if t.heldBack = false; t.Eligible <= m.now {
			t.Eligible = m.now
			m.makeReady(t)
		}
	}
}

// checkHeldRuns checks that no task waits for its turn unless another one has it (S30).
func (m *Machine) checkHeldRuns() {
	waits, hasTurn := make(map[string]uint64), make(map[string]bool)
	for _, t := range m.live {
		switch {
		case t.Schedule == "" || t.Terminal():
		case t.heldBack:
			waits[t.Schedule] = t.ID
		default:
			hasTurn[t.Schedule] = true
		}
	}
	for name, id := range waits {
		if !hasTurn[name] {
			violatef("S30", "task %d of schedule %s waits for its turn, which no task has", id, name)
		}
	}
}

// checkOverlap checks that a task which is about to start does so alone (S30). The promise covers the tasks
// since the policy was set, but no retry by hand of a task with a key.
func (m *Machine) checkOverlap(t *Task) {
	covered := func(t *Task) bool {
		return t.ID > m.schedules[t.Schedule].exclusiveAfter && (t.Generation == 1 || t.Key == "")
	}
	if !m.forbidsOverlap(t.Schedule) || !covered(t) {
		return
	}
	for _, o := range m.unfinishedRuns(t.Schedule) {
		if o != t && o.isHeld() && covered(o) {
			violatef("S30", "task %d of schedule %s starts while task %d is %s", t.ID, t.Schedule, o.ID, o.State)
		}
	}
}
