package leader

import (
	"errors"
	"log/slog"
	"maps"
	"math"
	"time"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

const (
	maxFireItems            = 256 // in one Fire command
	maxFireItemsPerSchedule = 32  // in one Fire command
	// transitionsPerFireItem is how many changes one firing of a schedule may cause: it creates a
	// task, updates the schedule, and may cancel another task.
	transitionsPerFireItem = 3

	// fireRetryDelay is the delay after a Fire that failed or had no effect.
	fireRetryDelay = 200 * time.Millisecond
	// minThrottleDelay and maxThrottleDelay bound how long a rate-limited schedule waits before it
	// is checked again. The minimum avoids a check for every single task, and the maximum makes a
	// raised limit take effect soon.
	minThrottleDelay, maxThrottleDelay = 20 * time.Millisecond, time.Second
)

// scheduler proposes the tasks of schedules that are due. It evaluates their rules and reads the
// clock, but the state machine decides whether a schedule fires.
//
// The state holds each schedule's next fire time, and the scheduler sleeps until the earliest one.
// It then proposes a Fire command with the schedule, its version, that fire time and the following
// one. The state machine uses a compare-and-set to advance the schedule to the following time.
type scheduler struct {
	schedulesChanged notify.Wakeup   // wakes fireSchedules
	invalidRules     map[string]bool // rules that this master cannot parse; used only by fireSchedules
	// throttledUntil maps a token's number to the cluster time until which its schedules wait for
	// its rate limit. Only fireSchedules uses it.
	throttledUntil map[uint64]int64
	// runsMoved is set once the planned runs have been moved to this master's time zone rules. Only
	// fireSchedules uses it.
	runsMoved bool
	// fireLock is a semaphore that keeps cluster time from jumping forward while a Fire command is
	// prepared and applied. The scheduler holds it from reading the clock until the command
	// returns. After a jump, the command would create tasks for fire times that now count as
	// missed, instead of for the newest ones, and so violate the schedule's misfire policy (S11).
	fireLock chan struct{}
}

func (s *scheduler) init() {
	s.schedulesChanged = notify.NewWakeup()
	s.invalidRules = make(map[string]bool)
	s.throttledUntil = make(map[uint64]int64)
	s.fireLock = make(chan struct{}, 1)
}

// limitToRate applies the rate limit of a schedule's token to the schedule's due firings, which are
// in items. It returns the prefix of items that the limit admits. The other firings are proposed
// later, and may by then be late enough to count as missed.
func (l *leadership) limitToRate(s *fsm.Schedule, items []*fsmpb.FireItem, now int64) []*fsmpb.FireItem {
	for i, it := range items {
		if it.GetFireTime() == 0 || it.GetSkip() { // the item creates no task
			continue
		}
		if limited := l.chargeRateLimit(s.Maker, 1, false); limited != nil {
			l.throttledUntil[s.Maker] = now + int64(min(max(limited.Wait, minThrottleDelay), maxThrottleDelay))
			return items[:i]
		}
	}
	return items
}

// fireSchedules is the scheduler's loop. It runs until the leadership closes.
func (l *leadership) fireSchedules() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-l.schedulesChanged:
		case <-l.closed:
			return
		}
		timer.Reset(l.fireDue())
	}
}

// fireDue proposes a Fire for the schedules that are due, if any, and returns how long to sleep.
func (l *leadership) fireDue() time.Duration {
	l.fireLock <- struct{}{}
	defer func() { <-l.fireLock }()
	now := l.e.clock.Now()
	maps.DeleteFunc(l.throttledUntil, func(_ uint64, until int64) bool { return until <= now })
	storesLocalTimes := l.featureLevel() >= feature.LocalTimes
	if storesLocalTimes && !l.runsMoved {
		if moves := l.moveItems(now); len(moves) > 0 {
			return l.proposeFire(&fsmpb.Fire{Items: moves})
		}
		l.runsMoved = true
	}
	due, wait := l.dueSchedules(now)
	fire := &fsmpb.Fire{}
	for _, s := range due {
		fire.Items = append(fire.Items, l.limitToRate(s, l.dueItems(s, now), now)...)
		if len(fire.Items) >= maxFireItems {
			break
		}
	}
	if len(fire.Items) == 0 {
		for _, until := range l.throttledUntil {
			wait = min(wait, time.Duration(until-now))
		}
		return wait
	}
	if !storesLocalTimes {
		for _, it := range fire.Items {
			it.NextLocalTime = 0
		}
	}
	return l.proposeFire(fire)
}

// proposeFire proposes a Fire command, and returns how long the scheduler should sleep afterwards.
func (l *leadership) proposeFire(fire *fsmpb.Fire) time.Duration {
	cmd := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_Fire{Fire: fire}}
	res, _, err := l.propose(l.ctx, cmd, applyHooks{})
	if err != nil {
		if !errors.Is(err, ErrUncertain) && l.open.Load() {
			l.e.log.Debug("failed to fire schedules", slog.Any("err", err))
		}
		return fireRetryDelay
	}
	for _, o := range res.Outcomes {
		if o != fsm.FireStale && o != fsm.FireRefused && o != fsm.NoSchedule {
			return 0 // more schedules may be due
		}
	}
	return fireRetryDelay
}

// dueSchedules returns the schedules that are due. wait is how long the scheduler may sleep if none
// of them can fire now.
func (l *leadership) dueSchedules(now int64) (due []*fsm.Schedule, wait time.Duration) {
	t := l.e.state
	t.mu.RLock()
	defer t.mu.RUnlock()
	for at, s := range t.machine.SchedulesByTime() {
		switch {
		case len(l.invalidRules) > 0 && l.invalidRules[ruleKey(s)]:
			continue
		case at > now:
			return due, time.Duration(min(at-now, int64(time.Hour)))
		// Skip a schedule that waits for its token's rate limit, so that it does not block the
		// schedules of other tokens.
		case s.Planned && l.throttledUntil[s.Maker] != 0:
			continue
		case len(due) == maxFireItems:
			return due, 0
		}
		due = append(due, s)
	}
	// No other schedule is waiting for its time. A long sleep is safe, because schedulesChanged
	// wakes the scheduler after any change.
	return due, time.Hour
}

func ruleKey(s *fsm.Schedule) string { return s.TimeZone + "\n" + s.Cron }

// dueItems parses a schedule's cron rule, and returns the schedule's part of a Fire command at the
// time now. If the rule cannot be parsed, it logs that and adds the rule to invalidRules.
func (l *leadership) dueItems(s *fsm.Schedule, now int64) []*fsmpb.FireItem {
	rule, err := cron.ParseBetween(s.Cron, s.TimeZone, s.StartAt, s.EndAt)
	if err != nil {
		l.invalidRules[ruleKey(s)] = true
		l.e.log.Error("schedule cannot fire", slog.String("schedule", s.Name), slog.Any("err", err))
		return nil
	}
	return buildFireItems(s, rule, now)
}

// buildFireItems returns a schedule's part of a Fire command. Each FireItem advances the schedule
// to a later fire time. If the schedule has no fire time yet, a single item sets the first one.
// Otherwise there is one item for each fire time that is due, preceded if necessary by one that
// skips missed fire times.
//
// The stored fire time may come from other time zone rules. The function therefore steps from run
// to run by this master's rules, starting at the run that the stored time stands for.
func buildFireItems(s *fsm.Schedule, rule *cron.Rule, now int64) (items []*fsmpb.FireItem) {
	at := s.NextFire
	advanceTo := func(run int64, skip bool) {
		it := &fsmpb.FireItem{Schedule: s.Name, SpecVersion: s.Version, FireTime: at, Skip: skip}
		// Fire times must increase, but a change of the rules can move further runs before the
		// stored time. Those runs follow it at intervals of a second.
		if next := max(run, at+int64(time.Second)); run != 0 && (s.EndAt == 0 || next < s.EndAt) {
			it.NextFire = next
			it.NextLocalTime = rule.LocalTime(time.Unix(0, run))
		}
		items = append(items, it)
		at = it.NextFire
	}
	if !s.Planned {
		advanceTo(nextFireTime(rule, s.PlanFrom), false)
		return items
	}
	if at == 0 || at > now {
		return nil
	}
	run := plannedRun(s, rule)
	if now-at > fsm.MisfireAfter {
		if to := skipMisfires(s, rule, run, now); to != run {
			run = to
			advanceTo(run, true)
		}
	}
	for at != 0 && at <= now && len(items) < maxFireItemsPerSchedule {
		run = nextFireTime(rule, run)
		advanceTo(run, false)
	}
	return items
}

// skipMisfires returns the earliest fire time, starting at run, for which the misfire policy still
// creates a task. It returns 0 if there is none.
func skipMisfires(s *fsm.Schedule, rule *cron.Rule, run, now int64) int64 {
	lastMisfire := now - fsm.MisfireAfter - 1 // the latest time that counts as a misfire
	onTime := nextFireTime(rule, lastMisfire)
	n := 0
	switch s.Misfire {
	case fsm.MisfireAll:
		n = int(s.MaxMisfires) - int(s.CaughtUp)
	case fsm.MisfireLast:
		if onTime == 0 || onTime > now {
			n = 1
		}
	}
	if n <= 0 {
		return onTime
	}
	if newest := rule.Latest(time.Unix(0, run-1), time.Unix(0, lastMisfire), n); len(newest) > 0 {
		return newest[0].UnixNano()
	}
	// The rule has no missed fire times, so the time zone's rules must have changed since the run
	// was planned. It is then the only missed run.
	return run
}

// nextFireTime returns the rule's first fire time after the given time, in Unix nanoseconds, or 0
// if there is none.
func nextFireTime(rule *cron.Rule, after int64) int64 {
	next, ok := rule.Next(time.Unix(0, after))
	if !ok || next.Unix() > math.MaxInt64/int64(time.Second) {
		return 0
	}
	return next.UnixNano()
}
