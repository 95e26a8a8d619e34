package model

import "slices"

// maxHistoryRuns is the maximum length of a schedule's history.
const maxHistoryRuns = 20

// Misfire is the value of Run.Skipped for fire times that a misfire policy skips.
const Misfire = "MISFIRE"

// Run is an entry of a schedule's history. It is either a finished task, or consecutive fire times
// that created no task.
type Run struct {
	FireTime, At int64
	Task         uint64
	State        string
	Skipped      string // why no task was created
	Count        uint64
}

// finishedRun is a schedule's task that has finished during the current command.
type finishedRun struct {
	schedule string
	run      Run
}

func (m *Machine) unfinishedRuns(schedule string) []*Task {
	return m.all.sorted(func(t *Task) bool { return t.Schedule == schedule && !t.Terminal() }, byID)
}

// forbidsOverlap reports whether a schedule guarantees that its tasks do not overlap.
func (m *Machine) forbidsOverlap(schedule string) bool {
	s := m.schedules[schedule]
	return m.level >= 4 && s != nil && s.spec.GetOverlap() != overlapAllow
}

// mustWaitForRuns reports whether a new or retried task of the schedule must wait for the
// schedule's other tasks.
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
		run.FireTime = s.History[n-1].FireTime
		run.Count = s.History[n-1].Count + 1
		s.History = s.History[:n-1]
	}
	s.appendHistory(run)
}

func (s *Schedule) appendHistory(run Run) {
	s.History = append(slices.Clone(s.History[max(len(s.History)+1-maxHistoryRuns, 0):]), run)
}

// notifySchedules adds the tasks that have just finished to their schedules' histories. Each
// finished task lets the schedule's oldest task that is held back by the overlap policy proceed. If
// the schedule forbids overlap or was deleted, that happens only once all its unfinished tasks are
// held back.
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
		if next < 0 || (taken && (s == nil || m.forbidsOverlap(f.schedule))) {
			continue
		}
		t := open[next]
		m.touch(t)
		t.heldBack = false
		if t.Eligible <= m.now {
			t.Eligible = m.now
			m.makeReady(t)
			if !slices.ContainsFunc(t.calls(), func(w *wait) bool { return m.tasks[w.task] == nil || m.tasks[w.task].Terminal() }) {
				t.awaitCancelledChildren()
			}
		}
	}
}

// checkHeldBackScheduleTasks checks that a schedule's tasks do not wait forever because of its
// overlap policy (S30). If one of them is held back, another must be unfinished and not held back.
func (m *Machine) checkHeldBackScheduleTasks() {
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

// checkOverlap checks that a starting task does not overlap with another task of its schedule
// (S30). The guarantee covers the tasks created since the policy was set, except for manual retries
// of tasks with a key.
func (m *Machine) checkOverlap(t *Task) {
	covered := func(t *Task) bool {
		return t.ID > m.schedules[t.Schedule].noOverlapAfterID && (t.Generation == 1 || t.Key == "")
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
