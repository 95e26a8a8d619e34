package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// fireSchedules applies a Fire command, which lists the fire times that the leader has found due.
// Each fire time takes effect only if the schedule still has the expected version and next fire
// time. A schedule therefore never fires twice for one time, even if two leaders overlap or a log
// entry is repeated (S11).
func (m *Machine) fireSchedules(c *fsmpb.Fire) Result {
	r := Result{Outcome: Accepted, Outcomes: make([]Outcome, len(c.GetItems())), IDs: make([]uint64, len(c.GetItems()))}
	for i, it := range c.GetItems() {
		r.Outcomes[i], r.IDs[i] = m.fireSchedule(it)
	}
	return r
}

func (m *Machine) fireSchedule(it *fsmpb.FireItem) (Outcome, uint64) {
	at, next := it.GetFireTime(), it.GetNextFire()
	old, ok := m.schedules.records.Get(it.GetSchedule())
	switch {
	case !ok:
		return NoSchedule, 0
	case old.Paused, old.DormantSince != 0 && !base.Mutated("S11"), old.Version != it.GetSpecVersion(), old.NextFire != at && !(base.Mutated("M16") && at == old.LastFire), old.Planned != (at != 0):
		return FireStale, 0
	case it.GetMove():
		return m.moveFireTime(old, it), 0
	case next != 0 && (next <= max(at, old.PlanFrom) || !old.spans(next)), at > m.now:
		return FireRefused, 0
	}
	late := at != 0 && m.now-at > MisfireAfter
	if (it.GetSkip() && !late) || (late && !it.GetSkip() && !old.shouldRunMissedFireTime(next, m.now)) {
		return FireRefused, 0
	}
	s := *old
	s.Planned, s.NextFire = true, next
	s.NextLocalTime = it.GetNextLocalTime()
	var o Outcome
	var id uint64
	switch {
	case at == 0:
		o = Accepted
	case it.GetSkip():
		s.MisfiresTotal++
		m.recordSkip(&s, at, SkippedMisfire)
		o = Accepted
	case base.Mutated("M17") && m.now-at > 5*Second:
		o = Accepted
	default:
		// When a schedule catches up on missed fire times, they all fire at once. OverlapSkip would
		// drop all but one of them, so their tasks wait for each other instead.
		behind := late || s.CaughtUp > 0 || (next != 0 && next <= m.now)
		queued := behind && s.Misfire == MisfireAll && s.Overlap == OverlapSkip && m.atLevel(feature.ScheduleRuns)
		s.PlanFrom = at
		s.CaughtUp++
		var ids []uint64
		o, ids = m.submitRuns(&s, runRequest{fireTimes: []int64{at}, waitOnOverlap: queued})
		id = ids[0]
	}
	if next == 0 || next > m.now {
		s.CaughtUp = 0
	}
	m.putSchedule(old, &s)
	return o, id
}

// moveFireTime gives a schedule's next run another time, which must be in the future.
func (m *Machine) moveFireTime(old *Schedule, it *fsmpb.FireItem) Outcome {
	next := it.GetNextFire()
	if !old.Planned || next <= m.now || !old.spans(next) {
		return FireRefused
	}
	s := *old
	s.NextFire = next
	s.NextLocalTime = it.GetNextLocalTime()
	s.CaughtUp = 0
	m.putSchedule(old, &s)
	return Accepted
}

// shouldRunMissedFireTime reports whether the misfire policy lets a missed fire time create a task. next is the
// fire time that follows it.
func (s *Schedule) shouldRunMissedFireTime(next, now int64) bool {
	switch s.Misfire {
	case MisfireSkip:
		return false
	case MisfireAll:
		return s.CaughtUp < s.MaxMisfires
	default:
		return next == 0 || next > now
	}
}

// runRequest describes the tasks that a schedule is to submit, and what has caused them.
type runRequest struct {
	// fireTimes has one element for each task to submit. It is 0 for a task that has no fire time.
	fireTimes []int64
	// triggeredManually is set if a client has asked for the tasks, and not the clock.
	triggeredManually bool
	// waitOnOverlap makes the new tasks wait for the schedule's unfinished tasks, in the cases
	// where the overlap policy would skip the new tasks or cancel the unfinished ones.
	waitOnOverlap bool
}

func (l runRequest) isBackfill() bool { return l.triggeredManually && l.waitOnOverlap }

// submitRuns submits either all of the requested tasks or none, as the schedule's overlap policy
// allows. It records the result in s, which the caller must store. If it submits nothing, it
// returns a single id, which is that of the unfinished task that prevents the run, or 0.
func (m *Machine) submitRuns(s *Schedule, req runRequest) (Outcome, []uint64) {
	unfinished := m.schedules.unfinishedIDsBySchedule[s.Name]
	if unfinished.Len() > 0 && s.Overlap == OverlapSkip && !req.waitOnOverlap {
		if !req.triggeredManually {
			s.OverlapsTotal++
			m.recordSkip(s, req.fireTimes[0], ScheduleBusy)
		}
		return ScheduleBusy, []uint64{unfinished.Lowest()}
	}
	n := len(req.fireTimes)
	o := TokenChanged
	supersedes := s.Overlap == OverlapLatest && !req.triggeredManually
	if req.triggeredManually || m.creatorMayFire(s) {
		if supersedes {
			if id := m.supersedeRuns(s, req.fireTimes[0]); id != 0 {
				return Accepted, []uint64{id}
			}
		}
		r := Result{Outcomes: make([]Outcome, n), IDs: make([]uint64, n)}
		o = m.checkSubmit(slices.Repeat([]*fsmpb.TaskSpec{s.Task}, n), nil, &r, &admissionCheck{m: m, rejectTakenKeys: true})
	}
	if o != Accepted {
		if !req.triggeredManually {
			s.RefusedTotal++
			m.recordSkip(s, req.fireTimes[0], o)
		}
		s.LastRefusal = o
		return o, []uint64{0}
	}
	if unfinished.Len() > 0 && s.Overlap == OverlapCancelOld && !req.waitOnOverlap {
		s.cancelTasksBelowID = m.lastTaskID + 1
		m.cancelOldRuns(s)
	}
	ids := make([]uint64, n)
	for i, at := range req.fireTimes {
		jitter := int64(0)
		if !req.triggeredManually {
			jitter, s.LastFire = s.jitterFor(m.lastTaskID+1), max(s.LastFire, at)
		}
		ids[i] = m.createTask(s.runSpec(jitter, req.isBackfill()), &taskOrigin{schedule: s.Name, fireTime: at, creatorToken: s.Maker, waitsForGroupLimit: m.mustWaitForEarlierRuns(s)})
	}
	if supersedes {
		s.RegularRuns = append(s.RegularRuns, ids...)
	}
	s.LastTask = ids[n-1]
	s.FiredTotal += uint64(n)
	return Accepted, ids
}

// HasRoomForRuns reports whether the length limits of a schedule's queue admit n more of its tasks.
func (m *Machine) HasRoomForRuns(s *Schedule, n int) bool {
	q := m.queueStates[queueName(s.Task.GetQueue())]
	return q == nil || !q.hasLengthLimit() || q.hasCapacityFor(queueLength{int64(n), int64(n) * int64(len(s.Task.GetPayload()))})
}

// jitterFor returns the delay that the schedule's jitter gives a task. It is a hash of the task's
// id, so every master computes the same delay.
func (s *Schedule) jitterFor(task uint64) int64 {
	if s.Jitter <= 0 {
		return 0
	}
	return int64(splitmix64(task) % uint64(s.Jitter))
}

// runSpec returns the spec for one task of the schedule, delayed by jitter. It copies the
// template's callbacks, because they are modified when they are submitted.
//
// If backfill is set, the task gets no expiry time. Such a task is late on purpose, and may have to
// wait for a thousand others.
func (s *Schedule) runSpec(jitter int64, backfill bool) *fsmpb.TaskSpec {
	if jitter == 0 && (!backfill || s.Task.GetExpiresIn() == 0) && !s.Task.HasCallbacks() {
		return s.Task
	}
	spec := proto.CloneOf(s.Task)
	spec.Delay = base.AddTime(max(spec.Delay, 0), jitter)
	if backfill {
		spec.ExpiresIn = 0
	}
	return spec
}

// cancelOldRuns cancels the older tasks of a schedule for its overlap policy, within the log
// entry's work budget. Later ticks do the rest. It clears s.cancelTasksBelowID once all of them are
// cancelled.
func (m *Machine) cancelOldRuns(s *Schedule) {
	// If the log entry has overspent its work budget, leave the cancellations to a later tick.
	// Below feature.ScheduleRuns there is no such return: the function cancels nothing but still
	// clears cancelTasksBelowID, so the tasks are never cancelled.
	if m.workBudget < 0 && m.atLevel(feature.ScheduleRuns) {
		return
	}
	var ids []uint64
	for id := range m.schedules.unfinishedIDsBySchedule[s.Name].From(0) {
		if id >= s.cancelTasksBelowID || len(ids) > m.workBudget {
			break
		}
		if t, _ := m.tasks.Get(id); !t.Cancelling() {
			ids = append(ids, id)
		}
	}
	for _, id := range ids {
		if m.workBudget <= 0 {
			return
		}
		t, _ := m.tasks.Get(id)
		m.cancelTask(m.queueStates[t.Queue], t, ReasonOverlapped)
	}
	s.cancelTasksBelowID = 0
}

// cancelRemainingOldRuns is called by a tick to cancel the older tasks of a schedule that did not
// fit into the budget of an earlier entry (see cancelOldRuns).
func (m *Machine) cancelRemainingOldRuns(name string) {
	old, _ := m.schedules.records.Get(name)
	s := *old
	m.cancelOldRuns(&s)
	m.putSchedule(old, &s)
}

// triggerSchedule submits a schedule's task now, or once for each of the given fire times. The
// schedule's own fire times do not change.
func (m *Machine) triggerSchedule(c *fsmpb.TriggerSchedule) Result {
	old, ok := m.schedules.records.Get(c.GetSchedule())
	if !ok {
		return Result{Outcome: NoSchedule}
	}
	req := runRequest{fireTimes: c.GetFireTimes(), triggeredManually: true, waitOnOverlap: c.GetBackfill()}
	if len(req.fireTimes) == 0 {
		req.fireTimes = []int64{0}
	}
	s := *old
	o, ids := m.submitRuns(&s, req)
	m.putSchedule(old, &s)
	return Result{Outcome: o, IDs: ids}
}
