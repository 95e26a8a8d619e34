package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// misfireThreshold is how late a fire time may be processed before it counts as a misfire.
const misfireThreshold = 30 * second

// Schedule is a schedule's record. It tracks how far the schedule's fire times have been processed,
// and what happened at the latest of them.
type Schedule struct {
	Version uint64
	Paused  bool
	Maker   uint64 // the token that set the schedule; 0: none
	Planned bool   // the leader has set the next fire time
	Next    int64  // the next fire time; 0: never
	Local   int64  // the wall-clock time of the run at Next; 0: unknown
	From    int64  // all fire times up to this one are decided
	InARow  uint32

	Overlap uint32

	App, Revision  string
	DeclaredName   string // the name that its first request had
	DormantSince   int64  // 0: the schedule is not dormant
	StartAt, EndAt int64  // 0: no limit
	RunAtCreate    bool

	LastFire int64
	LastTask uint64

	Fired, LeftOut, Overlapped, Refused uint64

	History []Run // oldest first
	LastRun Run

	// isInNewestCode is set by a declaration, and by a new session that has the schedule. A new session
	// that lacks it clears the flag.
	isInNewestCode bool
	regularRuns    []uint64 // the tasks of fire times that the overlap policy latest has submitted

	spec *fsmpb.SetSchedule
	rule *Rule

	// Tasks with an id above noOverlapAfterID are guaranteed not to run at the same time, if the
	// schedule forbids overlap.
	noOverlapAfterID  uint64
	cancelTasksUpToID uint64 // the schedule's unfinished tasks up to this id still have to be cancelled; 0: none
}

// Violation is the error for a log entry that violates an invariant, regardless of how the state
// machine applies it.
type Violation struct{ ID, Text string }

func (b *Violation) Error() string { return fmt.Sprintf("%s (%s)", b.Text, b.ID) }

// violatef panics with a *Violation, which Apply returns as an error.
func violatef(id, format string, args ...any) { panic(&Violation{id, fmt.Sprintf(format, args...)}) }

// setSchedule creates or replaces a schedule, with immediate effect.
func (m *Machine) setSchedule(c *fsmpb.SetSchedule) Result {
	spec := proto.CloneOf(c)
	spec.Schedule = m.storedName(c)
	spec.Replace, spec.KeepOwner, spec.DefaultOverlap = false, false, false
	if spec.App == "" && m.level < 8 {
		spec.Revision = ""
	}
	if spec.Task == nil {
		spec.Task = new(fsmpb.TaskSpec)
	}
	template := spec.Task // clear the fields that can apply to only one task
	template.RequestId = ""
	template.ContentDigest = 0
	template.RunAt = 0
	template.Traceparent = nil
	template.Tracestate = ""
	template.After = nil
	template.AfterItems = nil
	template.AfterRun = false
	if m.level < 4 {
		template.OnSuccess, template.OnDead = nil, nil
	}
	s := m.schedules[spec.GetSchedule()]
	if c.GetDefaultOverlap() {
		spec.Overlap = defaultOverlap(c, s)
	}
	if s != nil && m.level >= 2 { // a new definition never resumes a paused schedule
		spec.Paused = s.spec.GetPaused() || (c.GetPaused() && c.GetReplace())
	}
	isNew := s == nil
	maker, outcome := m.caller.number(), ""
	switch {
	case isNew:
		spec.Paused = spec.Paused || m.continuesPausedDeclaration(c)
		s = &Schedule{DeclaredName: c.GetSchedule()}
		m.schedules[spec.GetSchedule()] = s
	case c.GetApp() != "":
		spec, outcome = m.declare(s, spec, c)
	case c.GetKeepOwner() && s.App != "":
		maker, outcome = m.edit(s, spec, c.GetReplace())
	default:
		outcome = m.redefinitionOutcome(s, spec, c.GetReplace())
	}
	if c.GetApp() != "" && m.level >= 8 && (outcome == "" || outcome == "EXISTING") {
		s.isInNewestCode = true
	}
	if outcome != "" {
		m.updateDormancy()
		return Result{Outcome: outcome}
	}
	rule, err := ParseRule(spec.GetCron(), spec.GetTimeZone())
	if err != nil {
		panic(unmodelled(err.Error()))
	}
	if s.spec.GetOverlap() == overlapAllow {
		s.noOverlapAfterID = m.lastTask
	}
	// From feature level 7 on, a new definition with the same fire times continues where the old
	// one was, so a fire time that is already due is not lost.
	continues := m.level >= 7 && s.spec != nil &&
		s.spec.GetCron() == spec.GetCron() && s.spec.GetTimeZone() == spec.GetTimeZone() && s.Paused == spec.GetPaused() &&
		s.StartAt == spec.GetStartAt() && s.EndAt == spec.GetEndAt()
	s.spec = spec
	s.App, s.Revision = spec.GetApp(), spec.GetRevision()
	s.StartAt, s.EndAt = spec.GetStartAt(), spec.GetEndAt()
	s.RunAtCreate = spec.GetRunAtCreate()
	s.rule = rule.Between(s.StartAt, s.EndAt)
	s.Maker, s.Overlap = maker, spec.GetOverlap()
	m.markQueueUsed(spec.GetTask().GetQueue())
	if continues {
		m.lastVersion++
		s.Version = m.lastVersion
	} else {
		m.restartSchedule(s)
	}
	m.updateDormancy()
	if isNew && s.RunAtCreate && !s.Paused && s.spans(m.now) {
		m.submitRegularRun(s, m.now, false)
	}
	return Result{Outcome: "ACCEPTED"}
}

// redefinitionOutcome returns the outcome of a request without an application for an existing schedule,
// or "" if the request replaces the schedule. spec is the request in its stored form.
func (m *Machine) redefinitionOutcome(s *Schedule, spec *fsmpb.SetSchedule, replace bool) string {
	definition := proto.CloneOf(s.spec)
	definition.App, definition.Revision = "", spec.GetRevision()
	same, mayReplace := proto.Equal(definition, spec), !m.isProtectedFromCaller(s)
	switch {
	case same && mayReplace && (s.App != "" || s.Revision != spec.GetRevision()): // the schedule leaves its application or revision
		return ""
	case m.level >= 5 && replace && mayReplace && m.isOrphaned(s): // the schedule gets a new owner
		return ""
	case same:
		return "EXISTING"
	case !replace || !mayReplace:
		return "SCHEDULE_EXISTS"
	}
	return ""
}

// isOrphaned reports whether the token that set a schedule has been removed.
func (m *Machine) isOrphaned(s *Schedule) bool {
	return s.Maker != 0 && m.tokenByNumber(s.Maker) == nil
}

// spans reports whether a time is at or after the schedule's start, and before its end.
func (s *Schedule) spans(at int64) bool { return at >= s.StartAt && (s.EndAt == 0 || at < s.EndAt) }

// restartSchedule gives a schedule a new version, whose fire times start at the current time.
func (m *Machine) restartSchedule(s *Schedule) {
	m.lastVersion++
	s.Version, s.Paused = m.lastVersion, s.spec.GetPaused()
	s.Planned = false
	s.Next = 0
	s.Local = 0
	s.From = m.now
	s.InARow = 0
}

// pauseSchedule pauses a schedule, or resumes it from the current time. Fire times during a pause
// do not count as missed.
func (m *Machine) pauseSchedule(c *fsmpb.PauseSchedule) Result {
	s := m.schedules[c.GetSchedule()]
	switch {
	case s == nil:
		return Result{Outcome: "NO_SCHEDULE"}
	case s.Paused == c.GetPaused():
		return Result{Outcome: "DUPLICATE"}
	}
	s.spec.Paused = c.GetPaused()
	m.restartSchedule(s)
	return Result{Outcome: "ACCEPTED"}
}

func (m *Machine) deleteSchedule(c *fsmpb.DeleteSchedule) Result {
	if s := m.schedules[c.GetSchedule()]; s == nil || m.isProtectedFromCaller(s) {
		return Result{Outcome: "NO_SCHEDULE"}
	}
	delete(m.schedules, c.GetSchedule())
	return Result{Outcome: "ACCEPTED"}
}

// triggerSchedule submits the schedule's task immediately, or one task for each given fire time. It
// does not affect the planned fire times.
func (m *Machine) triggerSchedule(c *fsmpb.TriggerSchedule) Result {
	s := m.schedules[c.GetSchedule()]
	if s == nil {
		return Result{Outcome: "NO_SCHEDULE"}
	}
	times := c.GetFireTimes()
	if len(times) == 0 {
		times = []int64{0}
	}
	outcome, ids := m.submitRuns(s, times, true, c.GetBackfill())
	return Result{Outcome: outcome, IDs: ids}
}

// fire applies the leader's decisions about fire times. Each time is decided at most once (S11),
// because it must be the schedule's planned next time.
func (m *Machine) fire(c *fsmpb.Fire) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, i := range c.GetItems() {
		outcome, id := m.fireOne(m.schedules[i.GetSchedule()], i)
		r.Outcomes, r.IDs = append(r.Outcomes, outcome), append(r.IDs, id)
	}
	return r
}

func (m *Machine) fireOne(s *Schedule, i *fsmpb.FireItem) (outcome string, id uint64) {
	at := i.GetFireTime()
	next := i.GetNextFire()
	skip := i.GetSkip()
	switch {
	case s == nil:
		return "NO_SCHEDULE", 0
	case s.Paused || s.DormantSince != 0 || s.Version != i.GetSpecVersion() || s.Planned != (at != 0) || s.Next != at:
		return "FIRE_STALE", 0
	case i.GetMove():
		return m.moveRun(s, i), 0
	case at > m.now || (next != 0 && next <= max(at, s.From)):
		return "FIRE_REFUSED", 0
	}
	late := at != 0 && at < m.now-misfireThreshold
	if (skip && !late) || (late && !skip && !s.allowsLateFire(next, m.now)) {
		return "FIRE_REFUSED", 0
	}
	m.checkFireDecision(s, i)
	s.Planned = true
	s.Next = next
	s.Local = i.GetNextLocalTime()
	outcome = "ACCEPTED"
	switch {
	case skip:
		s.LeftOut++
		m.recordSkip(s, at, Misfire)
	case at != 0:
		if at <= s.LastFire {
			violatef("S11", "schedule %s fires for %v after %v", s.spec.GetSchedule(), at, s.LastFire)
		}
		if !s.spans(at) {
			violatef("S11", "schedule %s fires for %v, outside its start and end", s.spec.GetSchedule(), at)
		}
		// If a schedule catches up on all misfires, the fire times that are part of catching up are
		// enqueued behind its unfinished tasks. Its overlap policy does not skip them.
		alone := !late && s.InARow == 0 && (next == 0 || next > m.now)
		enqueue := m.level >= 4 && !alone && s.spec.GetMisfire() == misfireAll && s.spec.GetOverlap() == overlapSkip
		s.From = at
		s.InARow++
		outcome, id = m.submitRegularRun(s, at, enqueue)
	}
	if next == 0 || next > m.now {
		s.InARow = 0
	}
	return outcome, id
}

// moveRun gives the planned run another time in the future. The model knows only one tz database,
// so the new time must be one of the rule's (S11).
func (m *Machine) moveRun(s *Schedule, i *fsmpb.FireItem) (outcome string) {
	next := i.GetNextFire()
	if !s.Planned || next <= m.now || !s.spans(next) {
		return "FIRE_REFUSED"
	}
	if s.rule.Next(next-1) != next {
		violatef("S11", "schedule %s moves its run to %v, which its rule does not have", i.GetSchedule(), time.Unix(0, next).UTC())
	}
	s.Next = next
	s.Local = i.GetNextLocalTime()
	s.InARow = 0
	return "ACCEPTED"
}

// submitRegularRun submits the schedule's task for a fire time, or records why it could not.
func (m *Machine) submitRegularRun(s *Schedule, at int64, enqueue bool) (outcome string, id uint64) {
	outcome, ids := m.submitRuns(s, []int64{at}, false, enqueue)
	if outcome != "ACCEPTED" {
		m.recordSkip(s, at, outcome)
	}
	return outcome, ids[0]
}

// allowsLateFire reports whether the misfire policy allows a missed fire time to create a task.
func (s *Schedule) allowsLateFire(next, now int64) bool {
	switch s.spec.GetMisfire() {
	case misfireSkip:
		return false
	case misfireAll:
		return s.InARow < s.spec.GetMaxMisfires()
	// Only the newest missed time creates a task, and only if no later time is due.
	default:
		return next == 0 || next > now
	}
}

const (
	misfireSkip, misfireAll                     = 1, 2
	overlapAllow, overlapSkip, overlapCancelOld = 0, 1, 2
	overlapQueue, overlapLatest                 = 3, 4
)

// checkFireDecision compares the leader's decision with the rule. The leader must not skip a time
// that should create a task, or fire at a time that the rule does not have (S11).
func (m *Machine) checkFireDecision(s *Schedule, i *fsmpb.FireItem) {
	at, next := i.GetFireTime(), i.GetNextFire()
	violate := func(what string, t int64) {
		violatef("S11", "schedule %s (%s in %q), after %v: %s %v", i.GetSchedule(), s.spec.GetCron(), s.spec.GetTimeZone(),
			time.Unix(0, max(at, s.From)).UTC(), what, time.Unix(0, t).UTC())
	}
	allowed := 0 // how many more misfires may create a task
	if s.spec.GetMisfire() == misfireAll {
		allowed = int(s.spec.GetMaxMisfires()) - int(s.InARow)
	}
	if !i.GetSkip() {
		if want := s.rule.Next(max(at, s.From)); next != want {
			violate(fmt.Sprintf("it goes on with %v, the rule says", time.Unix(0, next).UTC()), want)
		}
		// The leader counts misfires before it proposes, and further times may have become misfires
		// since then.
		late := at != 0 && at < m.now-misfireThreshold
		if late && s.spec.GetMisfire() == misfireAll && s.countFireTimes(at, m.now-2*misfireThreshold, allowed+1) > allowed {
			violate("newer misfires come first than", at)
		}
		return
	}
	onTime := s.rule.Next(m.now - misfireThreshold - 1)
	switch {
	case next != 0 && s.rule.Next(next-1) != next:
		violate("the rule does not name", next)
	case onTime != 0 && (next == 0 || next > onTime):
		violate("left out, and no misfire", onTime)
	case s.spec.GetMisfire() == misfireAll && s.countFireTimes(next, m.now-misfireThreshold, allowed) < allowed:
		violate("left out too much; it goes on with", next)
	case s.spec.GetMisfire() == 0 && (next == 0 || next > m.now):
		violate("the newest misfire is left out before", next)
	}
}

// countFireTimes counts the fire times in [from, before), up to limit.
func (s *Schedule) countFireTimes(from, before int64, limit int) (n int) {
	for t := from; t != 0 && t < before && n < limit; t = s.rule.Next(t) {
		n++
	}
	return n
}

// submitRuns submits the schedule's task once for each of the fire times. A time of 0 stands for a
// manual trigger without a fire time. The schedule's unfinished tasks, or the task's unique key,
// may prevent the submit. If enqueue is set, the new tasks are not skipped because of earlier
// tasks, and do not cancel them.
func (m *Machine) submitRuns(s *Schedule, times []int64, manual, enqueue bool) (outcome string, ids []uint64) {
	name := s.spec.GetSchedule()
	open := m.unfinishedRuns(name)
	if len(open) > 0 && s.spec.GetOverlap() == overlapSkip && !enqueue {
		if !manual {
			s.Overlapped++
		}
		return "SCHEDULE_BUSY", []uint64{open[0].ID}
	}
	isLatest := s.spec.GetOverlap() == overlapLatest && !manual
	if isLatest && !m.lacksPermission(s) {
		if t := m.supersede(s, times[0]); t != nil {
			return "ACCEPTED", []uint64{t.ID}
		}
	}
	outcome = m.checkScheduleSubmit(s, len(times), manual)
	if outcome != "" {
		if !manual {
			s.Refused++
		}
		return outcome, []uint64{0}
	}
	if s.spec.GetOverlap() == overlapCancelOld && !enqueue {
		s.cancelTasksUpToID = m.lastTask
		m.cancelReplaced(s)
	}
	for _, at := range times {
		spec := proto.CloneOf(s.spec.GetTask())
		if !manual {
			s.LastFire = at
			if jitter := s.spec.GetJitter(); jitter > 0 {
				spec.Delay += int64(mix(m.lastTask+1) % uint64(jitter))
			}
		}
		if manual && enqueue { // a backfill
			spec.ExpiresIn = 0
		}
		held := m.mustWaitForRuns(name)
		t := m.addTask(spec)
		t.Schedule = name
		t.FireTime = at
		t.Maker = s.Maker
		t.heldBack = held
		if held {
			t.State = Scheduled
		}
		if m.level < 4 {
			s.noOverlapAfterID = t.ID
		}
		s.LastTask, ids = t.ID, append(ids, t.ID)
		s.Fired++
		if isLatest {
			s.regularRuns = append(s.regularRuns, t.ID)
		}
		m.activate(t)
	}
	return "ACCEPTED", ids
}

// cancelReplaced cancels the tasks that a newer task of the schedule replaces, until the entry's
// budget is used up.
func (m *Machine) cancelReplaced(s *Schedule) {
	if s.cancelTasksUpToID == 0 {
		return
	}
	for _, t := range m.unfinishedRuns(s.spec.GetSchedule()) {
		if t.ID > s.cancelTasksUpToID || t.isCancelling() {
			continue
		}
		if !m.mayContinueIf(t.ID, Change.stopped) {
			return
		}
		m.cancelOne(t.ID, "overlapped")
	}
	s.cancelTasksUpToID = 0
}

// lacksPermission reports whether the token that set a schedule is no longer permitted to submit
// the schedule's task. A fire time then creates no task. It always returns false below feature
// level 4.
func (m *Machine) lacksPermission(s *Schedule) bool {
	task := s.spec.GetTask()
	for _, spec := range slices.Concat(task.GetOnSuccess(), task.GetOnDead(), task.GetFollowUp(), []*fsmpb.TaskSpec{task}) {
		if m.level >= 4 && !m.tokenByNumber(s.Maker).hasRole(submitRole(spec.GetKind()), cmp.Or(spec.GetQueue(), "default")) {
			return true
		}
	}
	return false
}

// checkScheduleSubmit returns the outcome that prevents a schedule from submitting n tasks, or "".
func (m *Machine) checkScheduleSubmit(s *Schedule, n int, manual bool) string {
	task := s.spec.GetTask()
	if !manual && m.lacksPermission(s) {
		return "TOKEN_CHANGED"
	}
	switch t := m.uniqueKeyHolder(m.specKey(task)); {
	case t != nil && m.isHiddenFromCaller(t.ID, t.Maker):
		return "KEY_TAKEN"
	case t != nil, n > 1 && task.GetUniqueKey() != "":
		return "UNIQUE_KEY_TAKEN"
	}
	added, last := make(queueLoads), ""
	// If several tasks are rejected, report the last rejection, as a submit does.
	for range n {
		last = cmp.Or(m.chargeTask(added, task), last)
	}
	return last
}
