package leader

import (
	"errors"
	"log/slog"
	"maps"
	"math"
	"time"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

const (
	maxFireItems            = 256 // items in one Fire
	maxFireItemsPerSchedule = 32  // of them for one schedule
	transitionsPerFireItem  = 3   // task, schedule, and one that it may cancel

	// fireRetryDelay is the pause after a Fire that was not applied or did nothing.
	fireRetryDelay = 200 * time.Millisecond
	// Schedules that wait for a rate limit are looked at again within these bounds: not for each single
	// task, and soon after the limit is raised.
	minThrottleDelay, maxThrottleDelay = 20 * time.Millisecond, time.Second
)

// scheduler proposes the tasks of schedules that are due. It evaluates their rules and
// reads the clock; the table decides. It sleeps until the table's next fire time.
//
//	table's next fire time ──► Fire{schedule, version, time, next time}
//	         ▲                          │ compare-and-set
//	         └──────────────────────────┘
type scheduler struct {
	schedulesChanged notify.Wakeup    // a schedule has changed
	invalidRules     map[string]bool  // rules that cannot be evaluated here; used by fireSchedules only
	throttledUntil   map[uint64]int64 // until when the schedules of a token wait for its rate limit; likewise
	// fireLock is full from the scheduler's look at the clock until its Fire is answered. A step of the clock in
	// between would run times that have become misfires, in place of the newest ones (S11).
	fireLock chan struct{}
}

func (s *scheduler) init() {
	s.schedulesChanged, s.invalidRules, s.throttledUntil = notify.NewWakeup(), make(map[string]bool), make(map[uint64]int64)
	s.fireLock = make(chan struct{}, 1)
}

// limitToRate returns the first items of a schedule, as far as its token's rate limit allows them. A later fire
// time is proposed later, and may become a misfire.
func (l *leadership) limitToRate(s *fsm.Schedule, items []*fsmpb.FireItem, now int64) []*fsmpb.FireItem {
	for i, it := range items {
		if it.GetFireTime() == 0 || it.GetSkip() { // no task
			continue
		}
		if limited := l.chargeRateLimit(s.Maker, 1, false); limited != nil {
			l.throttledUntil[s.Maker] = now + int64(min(max(limited.Wait, minThrottleDelay), maxThrottleDelay))
			return items[:i]
		}
	}
	return items
}

// fireSchedules runs until the leadership ends.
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

// fireDue proposes what is due now, if anything, and returns how long to sleep.
func (l *leadership) fireDue() time.Duration {
	l.fireLock <- struct{}{}
	defer func() { <-l.fireLock }()
	now := l.e.clock.Now()
	maps.DeleteFunc(l.throttledUntil, func(_ uint64, until int64) bool { return until <= now })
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
	cmd := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_Fire{Fire: fire}}
	res, _, err := l.propose(l.ctx, cmd, applyHooks{})
	if err != nil {
		if !errors.Is(err, ErrUncertain) && l.open.Load() {
			l.e.log.Debug("schedules not fired", slog.Any("err", err))
		}
		return fireRetryDelay
	}
	for _, o := range res.Outcomes {
		if o != fsm.FireStale && o != fsm.FireRefused && o != fsm.NoSchedule {
			return 0 // there may be more
		}
	}
	return fireRetryDelay
}

// dueSchedules returns the schedules to look at now, and how long it is until
// the next one when there are none.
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
		case s.Planned && l.throttledUntil[s.Maker] != 0: // other tokens' schedules do not wait for it
			continue
		case len(due) == maxFireItems:
			return due, 0
		}
		due = append(due, s)
	}
	return due, time.Hour // a change notifies schedulesChanged
}

func ruleKey(s *fsm.Schedule) string { return s.TimeZone + "\n" + s.Cron }

// dueItems returns what a schedule is due for at a time.
func (l *leadership) dueItems(s *fsm.Schedule, now int64) []*fsmpb.FireItem {
	rule, err := cron.Parse(s.Cron, s.TimeZone)
	if err != nil {
		l.invalidRules[ruleKey(s)] = true
		l.e.log.Error("schedule cannot fire", slog.String("schedule", s.Name), slog.Any("err", err))
		return nil
	}
	return buildFireItems(s, rule, now)
}

// buildFireItems returns what to propose for a schedule: the next time if it has none yet,
// misfires to skip, and each time that makes a task.
func buildFireItems(s *fsm.Schedule, rule *cron.Rule, now int64) (items []*fsmpb.FireItem) {
	add := func(at, next int64, skip bool) {
		items = append(items, &fsmpb.FireItem{Schedule: s.Name, SpecVersion: s.Version, FireTime: at, NextFire: next, Skip: skip})
	}
	if !s.Planned {
		add(0, nextFireTime(rule, s.PlanFrom), false)
		return items
	}
	at := s.NextFire
	if now-at > fsm.MisfireAfter {
		if to := skipMisfires(s, rule, now); to != at {
			add(at, to, true)
			at = to
		}
	}
	for at != 0 && at <= now && len(items) < maxFireItemsPerSchedule {
		next := nextFireTime(rule, at)
		add(at, next, false)
		at = next
	}
	return items
}

// skipMisfires returns the first time, from the schedule's next on, that may
// still make a task by its misfire policy; 0: none ever.
func skipMisfires(s *fsm.Schedule, rule *cron.Rule, now int64) int64 {
	lastMisfire := now - fsm.MisfireAfter - 1 // the newest time that is a misfire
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
	if newest := rule.Latest(time.Unix(0, s.NextFire-1), time.Unix(0, lastMisfire), n); len(newest) > 0 {
		return newest[0].UnixNano()
	}
	return s.NextFire // the rules of its time zone have changed since: it was the only one
}

// nextFireTime returns the first time after another; 0: never.
func nextFireTime(rule *cron.Rule, after int64) int64 {
	next, ok := rule.Next(time.Unix(0, after))
	if !ok || next.Unix() > math.MaxInt64/int64(time.Second) {
		return 0
	}
	return next.UnixNano()
}
