package fsm

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Schedule is a cron rule that submits tasks. A *Schedule that is reachable from a Machine is
// immutable, so an update copies it. The state machine stores the rule only as text. The leader
// computes the next fire time and the state machine stores it, so that every fire time is decided
// only once (S11).
type Schedule struct {
	Name        string
	Cron        string
	TimeZone    string
	Task        *fsmpb.TaskSpec // the template of the tasks to submit; must not be modified
	Misfire     Misfire
	MaxMisfires uint32
	Overlap     Overlap
	Jitter      int64 // each fire time's task is delayed by a pseudo-random duration below this
	// StartAt and EndAt limit the fire times to [StartAt, EndAt). 0 means no limit.
	StartAt, EndAt  int64
	RunAtCreate     bool // the creation of the schedule has also submitted a task
	Paused          bool
	PausedByRestore bool // the pause ends when the restored cluster is resumed
	// Maker is the Token.Number of the access token that last defined the schedule. It is 0 if the
	// client had no token.
	Maker uint64

	// App is the application that owns the schedule, or "". Revision is its digest of the settings.
	// See schedule_app.go.
	App, Revision string
	DormantSince  int64 // when the schedule became dormant, or 0 if it is not
	// DeclaredName is the schedule's name in its code, or "" if that is Name. See schedule_name.go.
	DeclaredName string
	// InNewestCode means that no session without the schedule has opened since it was last declared.
	InNewestCode bool

	// Version changes whenever the schedule's settings or its Maker change. It is never reused for
	// the same name.
	Version  uint64
	Planned  bool  // NextFire is known
	NextFire int64 // the next nominal fire time if Planned is set; 0 means never
	// NextLocalTime is the wall-clock time of the run at NextFire, in seconds since 1970, or 0 if it
	// is unknown. A leader with other time zone rules recognizes the run by it.
	NextLocalTime int64
	// PlanFrom is the time after which the leader searches for the next fire time.
	PlanFrom int64
	CaughtUp uint32 // how many misfires have been caught up in a row

	CreatedAt   int64
	UpdatedAt   int64
	LastFire    int64   // the latest nominal fire time that created a task
	LastTask    uint64  // the latest task, whether fired or triggered
	LastRefusal Outcome // the reason why the last rejected fire time created no task

	FiredTotal    uint64
	MisfiresTotal uint64 // how often misfires were skipped; each skip may cover many fire times
	OverlapsTotal uint64 // fire times that created no task because an earlier task had not finished
	RefusedTotal  uint64 // fire times whose task the state machine rejected

	// History lists the latest runs, oldest first and at most KeepRuns. It is recorded from feature
	// level 4 on.
	History []Run
	LastRun Run // the task that finished last; its Task is 0 if none has

	// RegularRuns lists the unfinished tasks that the clock had submitted under OverlapLatest, as of
	// the last fire time, oldest first. It must not be modified.
	RegularRuns []uint64

	// cancelTasksBelowID is set while the overlap policy cancels older runs. The schedule's
	// unfinished tasks with a lower ID must be cancelled. It is 0 if no task has to be.
	cancelTasksBelowID uint64
}

// setSchedule creates or replaces a schedule, with immediate effect. From feature.LastingPause on,
// it never resumes a paused schedule, because deployments apply their definitions repeatedly and do
// not know why an operator has paused it.
func (m *Machine) setSchedule(c *fsmpb.SetSchedule) Result {
	name := m.StoredScheduleName(c)
	old := m.Schedule(name)
	s := newSchedule(c, m.scheduleTemplate(c.GetTask()), old)
	s.Name, s.CreatedAt, s.Maker = name, m.now, m.callerToken()
	if name != c.GetSchedule() {
		s.DeclaredName = c.GetSchedule()
	}
	if c.GetApp() != "" || m.atLevel(feature.CodeOwners) {
		s.App, s.Revision = c.GetApp(), c.GetRevision()
	}
	var outcome Outcome
	if old == nil {
		outcome = m.createSchedule(s)
	} else {
		outcome = m.redefineSchedule(old, s, c)
	}
	if outcome != Accepted && outcome != Existing {
		return Result{Outcome: outcome}
	}
	if c.GetApp() != "" {
		m.setInNewestCode(name, true)
	}
	m.updateDormancy(name, nil)
	return Result{Outcome: outcome}
}

// newSchedule returns a schedule with the settings of a command, and task as its template. stored is the
// schedule that the command replaces, or nil.
func newSchedule(c *fsmpb.SetSchedule, task *fsmpb.TaskSpec, stored *Schedule) *Schedule {
	s := &Schedule{
		Cron: c.GetCron(), TimeZone: c.GetTimeZone(), Task: task,
		Misfire: Misfire(c.GetMisfire()), MaxMisfires: c.GetMaxMisfires(), Overlap: Overlap(c.GetOverlap()),
		Jitter: max(c.GetJitter(), 0), Paused: c.GetPaused(),
		StartAt: max(c.GetStartAt(), 0), EndAt: max(c.GetEndAt(), 0), RunAtCreate: c.GetRunAtCreate(),
	}
	if c.GetDefaultOverlap() {
		s.Overlap = DefaultOverlap(c, stored)
	}
	return s
}

// HasDefinition reports whether the schedule has the settings of a command, apart from its pause.
func (s *Schedule) HasDefinition(c *fsmpb.SetSchedule) bool {
	defined := newSchedule(c, c.GetTask(), s)
	defined.Paused = s.Paused
	return s.hasSameSettings(defined)
}

// redefineSchedule gives the stored schedule old the definition s of the command c, if the rules of
// ownership allow that.
func (m *Machine) redefineSchedule(old, s *Schedule, c *fsmpb.SetSchedule) Outcome {
	if m.atLevel(feature.LastingPause) {
		asksForPause := s.Paused && c.GetReplace()
		s.Paused = old.Paused || asksForPause
		s.PausedByRestore = old.PausedByRestore && !asksForPause
	}
	var outcome Outcome
	switch {
	case s.App != "":
		outcome = m.checkDeclaration(old, s, c.GetReplace())
	case old.App != "" && c.GetKeepOwner():
		outcome = m.prepareEdit(old, s, c.GetReplace())
	default:
		outcome = m.checkReplacement(old, s, c.GetReplace())
	}
	if outcome == Accepted {
		m.replaceSchedule(old, s)
	}
	return outcome
}

func (m *Machine) createSchedule(s *Schedule) Outcome {
	if !m.hasRoomForSchedule(s) {
		return SchedulesFull
	}
	s.Paused = s.Paused || m.isPausedInAnotherQueue(s)
	m.putScheduleAndResetFireTimes(nil, s)
	if s.RunAtCreate && !s.Paused && s.spans(m.now) {
		next := *s
		m.submitRuns(&next, runRequest{fireTimes: []int64{m.now}})
		m.putSchedule(s, &next)
	}
	return Accepted
}

// checkReplacement returns Accepted if s is to replace the stored schedule old, Existing if old is
// to stay, and otherwise the reason for the rejection. s belongs to no application.
func (m *Machine) checkReplacement(old, s *Schedule, replace bool) Outcome {
	switch {
	case !s.hasSameSettings(old) && replace && m.callerMayControl(old):
		return Accepted
	case !s.hasSameSettings(old):
		return ScheduleExists
	case replace && m.callerMayAdopt(old):
		return Accepted
	// The caller knows nothing of applications, as after the rollback of a deployment. Its schedule
	// must neither be dormant nor ever be deleted.
	case (old.App != "" || old.Revision != s.Revision) && m.callerMayControl(old):
		return Accepted
	}
	return Existing
}

// replaceSchedule gives the stored schedule old the settings and the owners of s. It keeps the
// history and the counters.
func (m *Machine) replaceSchedule(old, s *Schedule) {
	if s.queue() != old.queue() && m.atLevel(feature.DeletionTraces) {
		old = m.schedules.eraseRunErrors(old, func(uint64) bool { return true })
	}
	next := *old
	next.copyDefinition(s)
	next.Maker = s.Maker
	next.App, next.Revision = s.App, s.Revision
	if next.hasSameFireTimes(old) && m.atLevel(feature.KeptFireTimes) {
		m.putScheduleVersion(old, &next)
	} else {
		m.putScheduleAndResetFireTimes(old, &next)
	}
}

// copyDefinition gives s the settings of another schedule.
func (s *Schedule) copyDefinition(from *Schedule) {
	s.Cron = from.Cron
	s.TimeZone = from.TimeZone
	s.StartAt, s.EndAt = from.StartAt, from.EndAt
	s.RunAtCreate = from.RunAtCreate
	s.Task = from.Task
	s.Jitter = from.Jitter
	s.Misfire = from.Misfire
	s.MaxMisfires = from.MaxMisfires
	s.Overlap = from.Overlap
	s.Paused = from.Paused
	s.PausedByRestore = from.PausedByRestore
}

// queue returns the name of the queue that the schedule submits to.
func (s *Schedule) queue() string { return queueName(s.Task.GetQueue()) }

// spans reports whether a time is within the schedule's start and end.
func (s *Schedule) spans(at int64) bool { return at >= s.StartAt && (s.EndAt == 0 || at < s.EndAt) }

// hasRoomForSchedule reports whether a new schedule fits within MaxSchedules; see fitsSharedLimit.
func (m *Machine) hasRoomForSchedule(s *Schedule) bool {
	used := sharedUsage{total: int64(m.schedules.records.Len())}
	// While the total is below the limit, a new schedule fits no matter who owns the others.
	if used.total < MaxSchedules {
		return true
	}
	for _, other := range m.schedules.records.Scan {
		if other.queue() == s.queue() {
			used.usedByQueue++
		}
		if other.Maker == s.Maker {
			used.usedByToken++
		}
	}
	return m.fitsSharedLimit(used, 1, MaxSchedules)
}

// scheduleTemplate returns the spec from which a schedule creates its tasks. It is spec without the
// fields that only make sense for a single task. Below feature level 4, the tasks to submit on
// success or failure (OnSuccess and OnDead) are removed too.
func (m *Machine) scheduleTemplate(spec *fsmpb.TaskSpec) *fsmpb.TaskSpec {
	if spec == nil {
		return new(fsmpb.TaskSpec)
	}
	if spec.RequestId != "" || spec.RunAt != 0 || len(spec.After)+len(spec.AfterItems)+len(spec.OnSuccess)+len(spec.OnDead)+len(spec.Traceparent) > 0 {
		spec = proto.CloneOf(spec)
		spec.After = nil
		spec.AfterItems = nil
		spec.AfterRun = false
		if !m.atLevel(feature.ScheduleRuns) {
			spec.OnSuccess, spec.OnDead = nil, nil
		}
		spec.RequestId = ""
		spec.ContentDigest = 0
		spec.RunAt = 0
		spec.Traceparent, spec.Tracestate = nil, ""
	}
	return spec
}

// hasSameSettings reports whether two schedules have the same settings.
func (s *Schedule) hasSameSettings(o *Schedule) bool {
	return s.hasSameFireTimes(o) && s.Misfire == o.Misfire && s.MaxMisfires == o.MaxMisfires &&
		s.Overlap == o.Overlap && s.Jitter == o.Jitter && s.RunAtCreate == o.RunAtCreate && proto.Equal(s.Task, o.Task)
}

// hasSameFireTimes reports whether two schedules have the same fire times.
func (s *Schedule) hasSameFireTimes(o *Schedule) bool {
	return s.Cron == o.Cron && s.TimeZone == o.TimeZone && s.StartAt == o.StartAt && s.EndAt == o.EndAt && s.Paused == o.Paused
}

// pauseSchedule pauses or resumes a schedule. Fire times during the pause do not count as misfires,
// because a resumed schedule continues from the current time.
func (m *Machine) pauseSchedule(c *fsmpb.PauseSchedule) Result {
	old, ok := m.schedules.records.Get(c.GetSchedule())
	switch {
	case !ok:
		return Result{Outcome: NoSchedule}
	case old.Paused == c.GetPaused() && !old.PausedByRestore:
		return Result{Outcome: Duplicate}
	}
	s := *old
	s.Paused = c.GetPaused()
	s.PausedByRestore = false
	m.putScheduleAndResetFireTimes(old, &s)
	return Result{Outcome: Accepted}
}

// putScheduleAndResetFireTimes stores s as a new version of the schedule, and discards its next
// fire time. The leader then computes a new one, counting from the current time.
func (m *Machine) putScheduleAndResetFireTimes(old, s *Schedule) {
	s.Planned = false
	s.NextFire = 0
	s.NextLocalTime = 0
	s.PlanFrom = m.now
	s.CaughtUp = 0
	m.putScheduleVersion(old, s)
}

// putScheduleVersion stores a schedule whose settings have changed, under a new version. A command
// to fire the old version, which the leader may already have proposed, then has no effect.
func (m *Machine) putScheduleVersion(old, s *Schedule) {
	m.schedules.lastScheduleVersion++
	s.Version, s.UpdatedAt = m.schedules.lastScheduleVersion, m.now
	m.putSchedule(old, s)
	m.emit(Event{Kind: ScheduleChanged, Name: s.Name})
}

// deleteSchedule removes a schedule, but not its tasks.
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

// putSchedule stores s in place of old, which is nil for a new schedule.
func (m *Machine) putSchedule(old, s *Schedule) {
	m.workBudget--
	m.schedules.records.Set(s.Name, s)
	m.indexSchedule(old, s)
}

// indexSchedule updates the indexes when s replaces old. Either may be nil.
func (m *Machine) indexSchedule(old, s *Schedule) {
	if old == nil || s == nil || old.Task != s.Task {
		if s != nil {
			m.addQueueRefs(s.queue(), 1)
		}
		if old != nil {
			m.addQueueRefs(old.queue(), -1)
		}
	}
	m.schedules.updateLeaderDueTimeIndex(old, s)
	m.schedules.updateOwnedIndex(old, s)
	name := cmp.Or(s, old).Name
	m.setNamedDeadline(dueOldRunCancellation, name, old.cancellationDueTime(), s.cancellationDueTime())
	m.setNamedDeadline(dueScheduleRemoval, name, old.removalDueTime(), s.removalDueTime())
}

// leaderDueTime returns the time at which the leader must next act on the schedule, or 0 for never.
// That is the next fire time if it is known. Otherwise the leader has to compute it, and
// leaderDueTime returns 1, which means immediately.
func (s *Schedule) leaderDueTime() int64 {
	switch {
	case s.Paused, s.DormantSince != 0:
		return 0
	case !s.Planned:
		return 1
	default:
		return s.NextFire
	}
}

// cancellationDueTime returns the time at which a tick must continue to cancel the schedule's older
// tasks. It is 1, which means immediately, while such tasks remain. Otherwise it is 0, which means
// never. s may be nil.
func (s *Schedule) cancellationDueTime() int64 {
	if s == nil || s.cancelTasksBelowID == 0 {
		return 0
	}
	return 1
}
