package fsm

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Schedule is a rule that submits tasks. A *Schedule reachable from a Machine is frozen: an update
// copies it. The table stores the rule as text. The leader computes the next fire time and the
// table stores it, so that every fire time is decided only once (S11).
type Schedule struct {
	Name        string
	Cron        string
	TimeZone    string
	Task        *fsmpb.TaskSpec // do not change
	Misfire     Misfire
	MaxMisfires uint32
	Overlap     Overlap
	Jitter      int64 // the task of a fire time is delayed by less than this
	Paused      bool
	Maker       uint64 // the number of the token that set the above; 0: none

	Version  uint64 // counts changes of the above; never reused under one name
	Planned  bool   // NextFire is known
	NextFire int64  // when planned: the next nominal time; 0: never
	PlanFrom int64  // the next time is the first one after this
	CaughtUp uint32 // misfires caught up in a row

	CreatedAt   int64
	UpdatedAt   int64
	LastFire    int64   // the newest nominal time that made a task
	LastTask    uint64  // that task, or a triggered one
	LastRefusal Outcome // why the last fire time that was refused made no task

	FiredTotal    uint64
	MisfiresTotal uint64 // skips of misfires; each may skip many fire times
	OverlapsTotal uint64 // fire times without a task because an earlier one had not ended
	RefusedTotal  uint64 // fire times whose task the table refused

	History []Run // oldest first, at most KeepRuns; from level 4 on
	LastRun Run   // the task that finished last; its Task is 0 if none has

	cancelBelow uint64 // unfinished tasks with smaller ids are to be cancelled; 0: none
}

// setSchedule creates or replaces a schedule. It takes effect now. A definition never ends a pause:
// deployments apply theirs again and again, and know nothing of an operator's reason for it.
func (m *Machine) setSchedule(c *fsmpb.SetSchedule) Result {
	old, exists := m.schedules.records.Get(c.GetSchedule())
	s := &Schedule{
		Name: c.GetSchedule(), Cron: c.GetCron(), TimeZone: c.GetTimeZone(), Task: m.scheduleTemplate(c.GetTask()),
		Misfire: Misfire(c.GetMisfire()), MaxMisfires: c.GetMaxMisfires(), Overlap: Overlap(c.GetOverlap()),
		Jitter: max(c.GetJitter(), 0), Paused: c.GetPaused(), CreatedAt: m.now, Maker: m.callerToken(),
	}
	if exists && m.atLevel(feature.LastingPause) {
		s.Paused = old.Paused || s.Paused && c.GetReplace()
	}
	switch {
	case exists && s.hasSameSettings(old) && !(c.GetReplace() && m.callerMayAdopt(old)):
		return Result{Outcome: Existing}
	case exists && !(c.GetReplace() && m.callerMayControl(old)):
		return Result{Outcome: ScheduleExists}
	case !exists && !m.hasRoomForSchedule(s):
		return Result{Outcome: SchedulesFull}
	case exists:
		if queueName(s.Task.GetQueue()) != queueName(old.Task.GetQueue()) && m.atLevel(feature.DeletionTraces) {
			old = m.schedules.eraseRunErrors(old, func(uint64) bool { return true })
		}
		next := *old
		next.Cron, next.TimeZone, next.Task, next.Maker, next.Jitter = s.Cron, s.TimeZone, s.Task, s.Maker, s.Jitter
		next.Misfire, next.MaxMisfires, next.Overlap, next.Paused = s.Misfire, s.MaxMisfires, s.Overlap, s.Paused
		s = &next
	}
	if exists && s.hasSameFireTimes(old) && m.atLevel(feature.KeptFireTimes) {
		m.putScheduleVersion(old, s)
	} else {
		m.replanSchedule(old, s)
	}
	return Result{Outcome: Accepted}
}

// hasRoomForSchedule reports whether a new schedule fits.
func (m *Machine) hasRoomForSchedule(s *Schedule) bool {
	used := sharedUsage{total: int64(m.schedules.records.Len())}
	if used.total < MaxSchedules { // it fits whoever holds the others
		return true
	}
	for _, other := range m.schedules.records.Scan {
		if queueName(other.Task.GetQueue()) == queueName(s.Task.GetQueue()) {
			used.queue++
		}
		if other.Maker == s.Maker {
			used.token++
		}
	}
	return m.fitsSharedLimit(used, 1, MaxSchedules)
}

// scheduleTemplate returns the spec of a schedule's tasks, without the fields that only make sense
// for a single task. Before level 4 it had no follow-ups either.
func (m *Machine) scheduleTemplate(spec *fsmpb.TaskSpec) *fsmpb.TaskSpec {
	if spec == nil {
		return new(fsmpb.TaskSpec)
	}
	if spec.RequestId != "" || spec.RunAt != 0 || len(spec.After)+len(spec.AfterItems)+len(spec.OnSuccess)+len(spec.OnDead)+len(spec.Traceparent) > 0 {
		spec = proto.CloneOf(spec)
		spec.After, spec.AfterItems, spec.AfterRun = nil, nil, false
		if !m.atLevel(feature.ScheduleRuns) {
			spec.OnSuccess, spec.OnDead = nil, nil
		}
		spec.RequestId, spec.ContentDigest, spec.RunAt = "", 0, 0
		spec.Traceparent, spec.Tracestate = nil, ""
	}
	return spec
}

// hasSameSettings reports whether two schedules have the same settings.
func (s *Schedule) hasSameSettings(o *Schedule) bool {
	return s.hasSameFireTimes(o) && s.Misfire == o.Misfire && s.MaxMisfires == o.MaxMisfires &&
		s.Overlap == o.Overlap && s.Jitter == o.Jitter && proto.Equal(s.Task, o.Task)
}

// hasSameFireTimes reports whether two schedules have the same fire times.
func (s *Schedule) hasSameFireTimes(o *Schedule) bool {
	return s.Cron == o.Cron && s.TimeZone == o.TimeZone && s.Paused == o.Paused
}

// pauseSchedule pauses or resumes a schedule. Fire times during the pause are no misfires: the
// schedule continues from now.
func (m *Machine) pauseSchedule(c *fsmpb.PauseSchedule) Result {
	old, ok := m.schedules.records.Get(c.GetSchedule())
	switch {
	case !ok:
		return Result{Outcome: NoSchedule}
	case old.Paused == c.GetPaused():
		return Result{Outcome: Duplicate}
	}
	s := *old
	s.Paused = c.GetPaused()
	m.replanSchedule(old, &s)
	return Result{Outcome: Accepted}
}

// replanSchedule stores a schedule that starts again: a fire time that the leader has computed before no
// longer counts.
func (m *Machine) replanSchedule(old, s *Schedule) {
	s.Planned, s.NextFire, s.PlanFrom, s.CaughtUp = false, 0, m.now, 0
	m.putScheduleVersion(old, s)
}

// putScheduleVersion stores a schedule whose settings have changed. A Fire that is under way no longer counts.
func (m *Machine) putScheduleVersion(old, s *Schedule) {
	m.schedules.lastVersion++
	s.Version, s.UpdatedAt = m.schedules.lastVersion, m.now
	m.putSchedule(old, s)
	m.emit(Event{Kind: ScheduleChanged, Name: s.Name})
}

// deleteSchedule removes a schedule; its tasks stay.
func (m *Machine) deleteSchedule(c *fsmpb.DeleteSchedule) Result {
	old, ok := m.schedules.records.Get(c.GetSchedule())
	if !ok || !m.callerMayControl(old) {
		return Result{Outcome: NoSchedule}
	}
	m.schedules.records.Delete(old.Name)
	m.indexSchedule(old, nil)
	m.emit(Event{Kind: ScheduleChanged, Name: old.Name})
	return Result{Outcome: Accepted}
}

// putSchedule stores s in place of old (nil: a new schedule).
func (m *Machine) putSchedule(old, s *Schedule) {
	m.budget--
	m.schedules.records.Set(s.Name, s)
	m.indexSchedule(old, s)
}

// indexSchedule updates the indexes from old to s; nil: none.
func (m *Machine) indexSchedule(old, s *Schedule) {
	var oldCancelAt, newCancelAt int64
	if s != nil {
		newCancelAt = s.cancelAt()
	}
	if old != nil {
		oldCancelAt = old.cancelAt()
	}
	if old == nil || s == nil || old.Task != s.Task {
		if s != nil {
			m.countQueueUsers(queueName(s.Task.GetQueue()), 1)
		}
		if old != nil {
			m.countQueueUsers(queueName(old.Task.GetQueue()), -1)
		}
	}
	m.schedules.indexPlanTime(old, s)
	if oldCancelAt != newCancelAt {
		m.setNameDue(dueSchedule, cmp.Or(s, old).Name, oldCancelAt, newCancelAt)
	}
}

// planAt is when the leader must look at the schedule; 0: never. It is 1, which is at once, while
// the next fire time is not known.
func (s *Schedule) planAt() int64 {
	switch {
	case s.Paused:
		return 0
	case !s.Planned:
		return 1
	default:
		return s.NextFire
	}
}

// cancelAt is 1 while ticks have tasks left to cancel.
func (s *Schedule) cancelAt() int64 { return int64(min(s.cancelBelow, 1)) }
