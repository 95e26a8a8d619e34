package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// misfireAfter is how late a fire time may be that counts as on time.
const misfireAfter = 30 * second

// Schedule is a schedule's record: up to which nominal time it is decided, and what was decided
// last.
type Schedule struct {
	Version uint64
	Paused  bool
	Maker   uint64 // the token that has set it; 0: none
	Planned bool   // the leader has set the next fire time
	Next    int64  // that time; 0: never
	From    int64  // all fire times up to this one are decided
	InARow  uint32

	LastFire int64
	LastTask uint64

	Fired, LeftOut, Overlapped, Refused uint64

	History []Run // oldest first
	LastRun Run

	set  *fsmpb.SetSchedule
	rule *Rule

	exclusiveAfter uint64 // the last task from before its policy kept tasks apart
	replacedUpTo   uint64 // its unfinished tasks up to this id are yet to be cancelled; 0: none
}

// Violation is a log entry that breaks an invariant, whatever the table does with it.
type Violation struct{ ID, Text string }

func (b *Violation) Error() string { return fmt.Sprintf("%s (%s)", b.Text, b.ID) }

func breach(id, format string, args ...any) { panic(&Violation{id, fmt.Sprintf(format, args...)}) }

// setSchedule creates or replaces a schedule. It takes effect now.
func (m *Machine) setSchedule(c *fsmpb.SetSchedule) Result {
	set := proto.CloneOf(c)
	set.Replace = false
	if set.Task == nil {
		set.Task = new(fsmpb.TaskSpec)
	}
	bare := set.Task // what belongs to one task alone is not every task's
	bare.RequestId, bare.ContentDigest, bare.RunAt, bare.Traceparent, bare.Tracestate = "", 0, 0, nil, ""
	bare.After, bare.AfterItems, bare.AfterRun = nil, nil, false
	if m.level < 4 {
		bare.OnSuccess, bare.OnDead = nil, nil
	}
	s := m.schedules[c.GetSchedule()]
	if s != nil && m.level >= 2 { // a definition never ends a pause
		set.Paused = s.set.GetPaused() || c.GetPaused() && c.GetReplace()
	}
	switch {
	case s != nil && m.level >= 5 && c.GetReplace() && !m.guarded(s) && s.Maker != 0 && m.numbered(s.Maker) == nil: // it gets an owner again
	case s != nil && proto.Equal(s.set, set):
		return Result{Outcome: "EXISTING"}
	case s != nil && (!c.GetReplace() || m.guarded(s)):
		return Result{Outcome: "SCHEDULE_EXISTS"}
	case s == nil:
		s = new(Schedule)
		m.schedules[c.GetSchedule()] = s
	}
	rule, err := ParseRule(c.GetCron(), c.GetTimeZone())
	if err != nil {
		panic(unmodelled(err.Error()))
	}
	if s.set.GetOverlap() == overlapAllow {
		s.exclusiveAfter = m.lastTask
	}
	// From level 7 on, only other times drop a run that is due.
	continues := m.level >= 7 && s.set != nil &&
		s.set.GetCron() == set.GetCron() && s.set.GetTimeZone() == set.GetTimeZone() && s.Paused == set.GetPaused()
	s.set, s.rule, s.Maker = set, rule, m.caller.number()
	m.use(set.GetTask().GetQueue())
	if continues {
		m.lastVersion++
		s.Version = m.lastVersion
	} else {
		m.begin(s)
	}
	return Result{Outcome: "ACCEPTED"}
}

// begin makes a schedule start again from now on.
func (m *Machine) begin(s *Schedule) {
	m.lastVersion++
	s.Version, s.Paused = m.lastVersion, s.set.GetPaused()
	s.Planned, s.Next, s.From, s.InARow = false, 0, m.now, 0
}

// pauseSchedule pauses a schedule, or resumes it from now: no fire time is missed during a pause.
func (m *Machine) pauseSchedule(c *fsmpb.PauseSchedule) Result {
	s := m.schedules[c.GetSchedule()]
	switch {
	case s == nil:
		return Result{Outcome: "NO_SCHEDULE"}
	case s.Paused == c.GetPaused():
		return Result{Outcome: "DUPLICATE"}
	}
	s.set.Paused = c.GetPaused()
	m.begin(s)
	return Result{Outcome: "ACCEPTED"}
}

func (m *Machine) deleteSchedule(c *fsmpb.DeleteSchedule) Result {
	if s := m.schedules[c.GetSchedule()]; s == nil || m.guarded(s) {
		return Result{Outcome: "NO_SCHEDULE"}
	}
	delete(m.schedules, c.GetSchedule())
	return Result{Outcome: "ACCEPTED"}
}

// triggerSchedule submits the task now, or one for each of some times; no nominal time is touched.
func (m *Machine) triggerSchedule(c *fsmpb.TriggerSchedule) Result {
	s := m.schedules[c.GetSchedule()]
	if s == nil {
		return Result{Outcome: "NO_SCHEDULE"}
	}
	times := c.GetFireTimes()
	if len(times) == 0 {
		times = []int64{0}
	}
	outcome, ids := m.launch(s, times, true, c.GetBackfill())
	return Result{Outcome: outcome, IDs: ids}
}

// fire decides nominal times: each at most once (S11), since it must be the one
// that the table waits for.
func (m *Machine) fire(c *fsmpb.Fire) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, i := range c.GetItems() {
		outcome, id := m.fireOne(m.schedules[i.GetSchedule()], i)
		r.Outcomes, r.IDs = append(r.Outcomes, outcome), append(r.IDs, id)
	}
	return r
}

func (m *Machine) fireOne(s *Schedule, i *fsmpb.FireItem) (outcome string, id uint64) {
	at, next, skip := i.GetFireTime(), i.GetNextFire(), i.GetSkip()
	switch {
	case s == nil:
		return "NO_SCHEDULE", 0
	case s.Paused || s.Version != i.GetSpecVersion() || s.Planned != (at != 0) || s.Next != at:
		return "FIRE_STALE", 0
	case at > m.now || next != 0 && next <= max(at, s.From):
		return "FIRE_REFUSED", 0
	}
	late := at != 0 && at < m.now-misfireAfter
	if skip && !late || late && !skip && !s.catchesUp(next, m.now) {
		return "FIRE_REFUSED", 0
	}
	m.nominal(s, i)
	s.Planned, s.Next, outcome = true, next, "ACCEPTED"
	switch {
	case skip:
		s.LeftOut++
		m.noteSkip(s, at, Misfire)
	case at != 0:
		if at <= s.LastFire {
			breach("S11", "schedule %s fires for %v after %v", s.set.GetSchedule(), at, s.LastFire)
		}
		// A schedule that makes up for all its times loses none to a run that it has just made up for.
		alone := !late && s.InARow == 0 && (next == 0 || next > m.now)
		lineUp := m.level >= 4 && !alone && s.set.GetMisfire() == misfireAll && s.set.GetOverlap() == overlapSkip
		s.From = at
		s.InARow++
		var ids []uint64
		if outcome, ids = m.launch(s, []int64{at}, false, lineUp); outcome != "ACCEPTED" {
			m.noteSkip(s, at, outcome)
		}
		id = ids[0]
	}
	if next == 0 || next > m.now {
		s.InARow = 0
	}
	return outcome, id
}

// catchesUp reports whether the policy lets a misfire make a task.
func (s *Schedule) catchesUp(next, now int64) bool {
	switch s.set.GetMisfire() {
	case misfireSkip:
		return false
	case misfireAll:
		return s.InARow < s.set.GetMaxMisfires()
	default: // the newest, unless a later time is on time
		return next == 0 || next > now
	}
}

const (
	misfireSkip, misfireAll               = 1, 2
	overlapAllow, overlapSkip, overlapOld = 0, 1, 2
)

// nominal compares the leader's decision with the rule: no time is skipped that should have made a
// task, and none makes one that is not in the rule (S11).
func (m *Machine) nominal(s *Schedule, i *fsmpb.FireItem) {
	at, next := i.GetFireTime(), i.GetNextFire()
	say := func(what string, t int64) {
		breach("S11", "schedule %s (%s in %q), after %v: %s %v", i.GetSchedule(), s.set.GetCron(), s.set.GetTimeZone(),
			time.Unix(0, max(at, s.From)).UTC(), what, time.Unix(0, t).UTC())
	}
	most := 0 // how many misfires may still make a task
	if s.set.GetMisfire() == misfireAll {
		most = int(s.set.GetMaxMisfires()) - int(s.InARow)
	}
	if !i.GetSkip() {
		if want := s.rule.Next(max(at, s.From)); next != want {
			say(fmt.Sprintf("it goes on with %v, the rule says", time.Unix(0, next).UTC()), want)
		}
		// The leader counts before it proposes: by then others may have become misfires.
		late := at != 0 && at < m.now-misfireAfter
		if late && s.set.GetMisfire() == misfireAll && s.misfires(at, m.now-2*misfireAfter, most+1) > most {
			say("newer misfires come first than", at)
		}
		return
	}
	onTime := s.rule.Next(m.now - misfireAfter - 1)
	switch {
	case next != 0 && s.rule.Next(next-1) != next:
		say("the rule does not name", next)
	case onTime != 0 && (next == 0 || next > onTime):
		say("left out, and no misfire", onTime)
	case s.set.GetMisfire() == misfireAll && s.misfires(next, m.now-misfireAfter, most) < most:
		say("left out too much; it goes on with", next)
	case s.set.GetMisfire() == 0 && (next == 0 || next > m.now):
		say("the newest misfire is left out before", next)
	}
}

// misfires counts the fire times from one on that are before another, up to most.
func (s *Schedule) misfires(from, before int64, most int) (n int) {
	for t := from; t != 0 && t < before && n < most; t = s.rule.Next(t) {
		n++
	}
	return n
}

// launch submits the schedule's task for each of some times (0: none), unless an earlier one or its
// unique key is in the way. Tasks that line up are not skipped for earlier ones, and cancel none.
func (m *Machine) launch(s *Schedule, times []int64, byHand, lineUp bool) (outcome string, ids []uint64) {
	name := s.set.GetSchedule()
	open := m.unfinishedRuns(name)
	if len(open) > 0 && s.set.GetOverlap() == overlapSkip && !lineUp {
		if !byHand {
			s.Overlapped++
		}
		return "SCHEDULE_BUSY", []uint64{open[0].ID}
	}
	if outcome = m.refusesRuns(s, len(times), byHand); outcome != "" {
		if !byHand {
			s.Refused++
		}
		return outcome, []uint64{0}
	}
	if s.set.GetOverlap() == overlapOld && !lineUp {
		s.replacedUpTo = m.lastTask
		m.cancelReplaced(s)
	}
	for _, at := range times {
		spec := proto.CloneOf(s.set.GetTask())
		if !byHand {
			s.LastFire = at
			if most := s.set.GetJitter(); most > 0 {
				spec.Delay += int64(mix(m.lastTask+1) % uint64(most))
			}
		}
		if byHand && lineUp { // a backfill
			spec.ExpiresIn = 0
		}
		held := m.waitsItsTurn(name)
		t := m.enter(spec)
		t.Schedule, t.FireTime, t.Maker = name, at, s.Maker
		if t.heldBack = held; held {
			t.State = Scheduled
		}
		if m.level < 4 {
			s.exclusiveAfter = t.ID
		}
		s.LastTask, ids = t.ID, append(ids, t.ID)
		s.Fired++
		m.admit(t)
	}
	return "ACCEPTED", ids
}

// cancelReplaced cancels the tasks that a newer one of the schedule replaces, as far as the entry goes.
func (m *Machine) cancelReplaced(s *Schedule) {
	if s.replacedUpTo == 0 {
		return
	}
	for _, t := range m.unfinishedRuns(s.set.GetSchedule()) {
		if t.ID > s.replacedUpTo || t.stopsForGood() {
			continue
		}
		if !m.mayContinueIf(t.ID, Change.stopped) {
			return
		}
		m.cancelOne(t.ID, "overlapped")
	}
	s.replacedUpTo = 0
}

// forbidden reports whether a schedule's token could no longer submit its task. At level 4 a time then
// makes none.
func (m *Machine) forbidden(s *Schedule) bool {
	task := s.set.GetTask()
	for _, spec := range slices.Concat(task.GetOnSuccess(), task.GetOnDead(), []*fsmpb.TaskSpec{task}) {
		if m.level >= 4 && !m.numbered(s.Maker).may(submitRole(spec.GetKind()), cmp.Or(spec.GetQueue(), "default")) {
			return true
		}
	}
	return false
}

// refusesRuns returns why a schedule cannot submit n tasks; "" if it can.
func (m *Machine) refusesRuns(s *Schedule, n int, byHand bool) string {
	task := s.set.GetTask()
	if !byHand && m.forbidden(s) {
		return "TOKEN_CHANGED"
	}
	switch t := m.holder(task.GetUniqueKey()); {
	case t != nil && m.hidden(t.ID, t.Maker):
		return "KEY_TAKEN"
	case t != nil, n > 1 && task.GetUniqueKey() != "":
		return "UNIQUE_KEY_TAKEN"
	}
	added, last := make(loads), ""
	for range n { // as in a submit, the last rejection is reported
		last = cmp.Or(m.takesTask(added, task), last)
	}
	return last
}
