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
	maxFires         = 256 // items in one Fire
	maxFiresEach     = 32  // of them for one schedule
	transitionsAFire = 3   // task, schedule, and one that it may cancel

	// fireRetry is the pause after a Fire that was not applied or did nothing.
	fireRetry = 200 * time.Millisecond
	// Schedules that wait for a rate limit are looked at again within these bounds: not for each single
	// task, and soon after the limit is raised.
	minThrottle, maxThrottle = 20 * time.Millisecond, time.Second
)

// scheduler proposes the tasks of schedules that are due. It evaluates their rules and
// reads the clock; the table decides. It sleeps until the table's next fire time.
//
//	table's next fire time ──► Fire{schedule, version, time, next time}
//	         ▲                          │ compare-and-set
//	         └──────────────────────────┘
type scheduler struct {
	schedulesChanged notify.Wakeup    // a schedule has changed
	unusable         map[string]bool  // rules that cannot be evaluated here; used by fireSchedules only
	throttled        map[uint64]int64 // until when the schedules of a token wait for its rate limit; likewise
	// firing is full from the scheduler's look at the clock until its Fire is answered. A step of the clock in
	// between would run times that have become misfires, in place of the newest ones (S11).
	firing chan struct{}
}

func (s *scheduler) init() {
	s.schedulesChanged, s.unusable, s.throttled = notify.NewWakeup(), make(map[string]bool), make(map[uint64]int64)
	s.firing = make(chan struct{}, 1)
}

// withinRate returns the first items of a schedule, as far as its token's rate limit allows them. A later fire
// time is proposed later, and may become a misfire.
func (l *leadership) withinRate(s *fsm.Schedule, items []*fsmpb.FireItem, now int64) []*fsmpb.FireItem {
	for i, it := range items {
		if it.GetFireTime() == 0 || it.GetSkip() { // no task
			continue
		}
		if limited := l.takeRate(s.Maker, 1, false); limited != nil {
			l.throttled[s.Maker] = now + int64(min(max(limited.Wait, minThrottle), maxThrottle))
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
	l.firing <- struct{}{}
	defer func() { <-l.firing }()
	now := l.e.clock.Now()
	maps.DeleteFunc(l.throttled, func(_ uint64, until int64) bool { return until <= now })
	due, wait := l.dueSchedules(now)
	fire := &fsmpb.Fire{}
	for _, s := range due {
		fire.Items = append(fire.Items, l.withinRate(s, l.itemsOf(s, now), now)...)
		if len(fire.Items) >= maxFires {
			break
		}
	}
	if len(fire.Items) == 0 {
		for _, until := range l.throttled {
			wait = min(wait, time.Duration(until-now))
		}
		return wait
	}
	cmd := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_Fire{Fire: fire}}
	res, _, err := l.propose(l.ctx, cmd, onApply{})
	if err != nil {
		if !errors.Is(err, ErrUncertain) && l.open.Load() {
			l.e.log.Debug("schedules not fired", slog.Any("err", err))
		}
		return fireRetry
	}
	for _, o := range res.Outcomes {
		if o != fsm.FireStale && o != fsm.FireRefused && o != fsm.NoSchedule {
			return 0 // there may be more
		}
	}
	return fireRetry
}

// dueSchedules returns the schedules to look at now, and how long it is until
// the next one when there are none.
func (l *leadership) dueSchedules(now int64) (due []*fsm.Schedule, wait time.Duration) {
	t := l.e.table
	t.mu.RLock()
	defer t.mu.RUnlock()
	for at, s := range t.machine.SchedulesByTime() {
		switch {
		case len(l.unusable) > 0 && l.unusable[ruleKey(s)]:
			continue
		case at > now:
			return due, time.Duration(min(at-now, int64(time.Hour)))
		case s.Planned && l.throttled[s.Maker] != 0: // other tokens' schedules do not wait for it
			continue
		case len(due) == maxFires:
			return due, 0
		}
		due = append(due, s)
	}
	return due, time.Hour // a change notifies schedulesChanged
}

func ruleKey(s *fsm.Schedule) string { return s.TimeZone + "\n" + s.Cron }

// itemsOf returns what a schedule is due for at a time.
func (l *leadership) itemsOf(s *fsm.Schedule, now int64) []*fsmpb.FireItem {
	rule, err := cron.Parse(s.Cron, s.TimeZone)
	if err != nil {
		l.unusable[ruleKey(s)] = true
		l.e.log.Error("schedule cannot fire", slog.String("schedule", s.Name), slog.Any("err", err))
		return nil
	}
	return fireItems(s, rule, now)
}

// fireItems returns what to propose for a schedule: the next time if it has none yet,
// misfires to skip, and each time that makes a task.
func fireItems(s *fsm.Schedule, rule *cron.Rule, now int64) (items []*fsmpb.FireItem) {
	add := func(at, next int64, skip bool) {
		items = append(items, &fsmpb.FireItem{Schedule: s.Name, SpecVersion: s.Version, FireTime: at, NextFire: next, Skip: skip})
	}
	if !s.Planned {
		add(0, nextFire(rule, s.PlanFrom), false)
		return items
	}
	at := s.NextFire
	if now-at > fsm.MisfireAfter {
		if to := afterMisfires(s, rule, now); to != at {
			add(at, to, true)
			at = to
		}
	}
	for at != 0 && at <= now && len(items) < maxFiresEach {
		next := nextFire(rule, at)
		add(at, next, false)
		at = next
	}
	return items
}

// afterMisfires returns the first time, from the schedule's next on, that may
// still make a task by its misfire policy; 0: none ever.
func afterMisfires(s *fsm.Schedule, rule *cron.Rule, now int64) int64 {
	late := now - fsm.MisfireAfter - 1 // the newest time that is a misfire
	onTime := nextFire(rule, late)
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
	if newest := rule.Latest(time.Unix(0, s.NextFire-1), time.Unix(0, late), n); len(newest) > 0 {
		return newest[0].UnixNano()
	}
	return s.NextFire // the rules of its time zone have changed since: it was the only one
}

// nextFire returns the first time after another; 0: never.
func nextFire(rule *cron.Rule, after int64) int64 {
	next, ok := rule.Next(time.Unix(0, after))
	if !ok || next.Unix() > math.MaxInt64/int64(time.Second) {
		return 0
	}
	return next.UnixNano()
}
