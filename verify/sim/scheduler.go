package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// This file simulates the leader's scheduler, which is as careless as a real one is allowed to be.
// It checks again before it knows the result of its last proposal, and a new leader repeats the old
// leader's last proposal. Some items are too early, have the wrong version, or skip a time that is
// not a misfire.

// misfireThreshold is how late a fire time may be and still fire regardless of the misfire policy
// (docs/guides/schedules.md).
const misfireThreshold = 30 * second

// springGap is the time at which the clocks in Berlin skip an hour. Every simulation starts shortly
// before it.
const springGap = epoch + 20*second

// fireSchedules proposes the fire times that are due.
func (env *simEnv) fireSchedules() {
	if env.leader.lastFire != nil && env.chance(0.05) {
		env.proposeFire(env.leader.lastFire)
	}
	fire, repeatable := &fsmpb.Fire{}, true
	for s := range env.table.SchedulesAfter("") {
		if s.Paused {
			continue
		}
		// Sometimes propose the fire times of a dormant schedule, which the state machine must
		// reject. No proposal is repeated then, because it may be outdated when the schedule wakes.
		if s.DormantSince != 0 {
			env.leader.lastFire, repeatable = nil, false
			if env.chance(0.9) {
				continue
			}
		}
		now := env.stateTime()
		// Sometimes propose to skip a fire time that is not a misfire yet. The state machine must
		// reject that.
		if now-s.NextFire < misfireThreshold/2 && env.chance(0.02) {
			repeatable = false
			fire.Items = append(fire.Items, &fsmpb.FireItem{
				Schedule: s.Name, SpecVersion: s.Version, FireTime: s.NextFire, NextFire: env.parsedRule(s).Next(s.NextFire), Skip: true,
			})
		}
		fire.Items = append(fire.Items, env.fireItems(s, now)...)
	}
	if len(fire.Items) == 0 {
		return
	}
	// A proposal with an invalid skip is never repeated, because by then the skipped time could
	// really be a misfire.
	if repeatable {
		env.leader.lastFire, env.leader.lastFireAt = fire, env.stateTime()
	}
	env.proposeFire(fire)
}

func (env *simEnv) proposeFire(f *fsmpb.Fire) {
	env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Fire{Fire: f}}, nil)
}

func (env *simEnv) fireItems(s *fsm.Schedule, now int64) (items []*fsmpb.FireItem) {
	rule := env.parsedRule(s)
	add := func(at, next int64, skip bool) *fsmpb.FireItem {
		item := &fsmpb.FireItem{Schedule: s.Name, SpecVersion: s.Version, FireTime: at, NextFire: next, Skip: skip}
		items = append(items, item)
		return item
	}
	at := s.NextFire
	switch {
	case !s.Planned:
		add(0, rule.Next(s.PlanFrom), false)
		return items
	case at == 0, at > now && !env.chance(0.02):
		return nil
	case env.chance(0.02):
		add(at, rule.Next(at), false).SpecVersion++
	}
	if now-at > misfireThreshold {
		if to := firstTimeToFire(s, rule, now); to != at {
			add(at, to, true)
			at = to
		}
	}
	for n := 0; at != 0 && n < 5 && (at <= now || n == 0); n++ {
		next := rule.Next(at)
		add(at, next, false)
		at = next
	}
	return items
}

func (env *simEnv) parsedRule(s *fsm.Schedule) *model.Rule {
	rule := env.rules[s.Cron+s.TimeZone]
	if rule == nil {
		var err error
		if rule, err = model.ParseRule(s.Cron, s.TimeZone); err != nil {
			failf("%v", err)
		}
		env.rules[s.Cron+s.TimeZone] = rule
	}
	return rule.Between(s.StartAt, s.EndAt)
}

// firstTimeToFire returns the first nominal time, starting at the schedule's next, that still
// creates a task according to the table of policies in docs/guides/schedules.md. It returns 0 if
// there is none. It lists all missed times, and applies the policy to the end of that list.
func firstTimeToFire(s *fsm.Schedule, rule *model.Rule, now int64) int64 {
	var missed []int64
	at := s.NextFire
	for ; at != 0 && now-at > misfireThreshold; at = rule.Next(at) {
		missed = append(missed, at)
	}
	caughtUp := 0 // how many of the newest missed times create a task
	switch s.Misfire {
	case fsm.MisfireSkip:
	case fsm.MisfireLast:
		if onTime := at != 0 && at <= now; !onTime {
			caughtUp = 1
		}
	// MaxMisfires also counts the missed times that have already created a task since the schedule
	// last fired on time.
	case fsm.MisfireAll:
		caughtUp = max(0, int(s.MaxMisfires)-int(s.CaughtUp))
	}
	if caughtUp == 0 || len(missed) == 0 {
		return at
	}
	return missed[max(0, len(missed)-caughtUp)]
}

// coverFires records the coverage of fire times.
func (env *simEnv) coverFires(f *fsmpb.Fire, r model.Result) {
	for i, item := range f.GetItems() {
		at := item.GetFireTime()
		switch late := env.model.Now()-at > misfireThreshold; {
		case r.Outcomes[i] != "ACCEPTED" || at == 0:
		case item.GetSkip():
			env.cover["misfire left out"]++
		case late:
			env.cover["misfire caught up"]++
		case at == springGap:
			env.cover["fired at the end of a gap"]++
		}
	}
}

// compareSchedules compares every schedule with the model.
func (env *simEnv) compareSchedules() {
	n := 0
	for s := range env.table.SchedulesAfter("") {
		n++
		if have := env.model.Schedules(); n > len(have) || have[n-1] != s.Name {
			failf("entry %d: schedule %s, the model has %v", env.index, s.Name, have)
		}
		if diff := model.DiffSchedule(toModelSchedule(s), env.model.Schedule(s.Name)); diff != "" {
			failf("entry %d: schedule %s: %s (S11)", env.index, s.Name, diff)
		}
		if s.DormantSince != 0 {
			env.checkWakeUp(s.DormantSince+dormantRetention, "the dormancy of schedule "+s.Name)
		}
	}
	if have := env.model.Schedules(); n < len(have) {
		failf("entry %d: %d schedules, the model has %v", env.index, n, have)
	}
}

// scheduleNames is the number of different names that schedules have.
const scheduleNames = 3

// scheduleCommand returns a random command for schedules.
func (c *client) scheduleCommand() *fsmpb.Command {
	env := c.env
	name := fmt.Sprintf("s%d", env.rng.IntN(scheduleNames))
	if env.hasApps() && env.chance(0.4) {
		if s := env.reapplySchedule(); s != nil {
			return &fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: s}}
		}
	}
	switch p := env.rng.Float64(); {
	case p < 0.5:
		return &fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: c.randomSchedule(name)}}
	case p < 0.7:
		return &fsmpb.Command{Kind: &fsmpb.Command_PauseSchedule{PauseSchedule: &fsmpb.PauseSchedule{Schedule: name, Paused: env.chance(0.4)}}}
	case p < 0.8:
		return deleteScheduleCommand(name)
	}
	if s := env.table.Schedule(name); s != nil && s.LastRun.Task != 0 && s.LastRun.State != fsm.Succeeded && env.chance(0.7) {
		return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{s.LastRun.Task}}}}
	}
	trigger := &fsmpb.TriggerSchedule{Schedule: name}
	if env.hasFeature(feature.ScheduleRuns) && env.chance(0.5) {
		trigger.Backfill = env.chance(0.6)
		trigger.FireTimes = []int64{epoch - 9*second}
		for n := env.rng.Int64N(4); n > 0 && trigger.Backfill; n-- {
			trigger.FireTimes = append(trigger.FireTimes, epoch-n*second)
		}
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_TriggerSchedule{TriggerSchedule: trigger}}
}

func deleteScheduleCommand(name string) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_DeleteSchedule{DeleteSchedule: &fsmpb.DeleteSchedule{Schedule: name}}}
}

// randomSchedule returns one of only a few definitions, so that the same one is often set again.
func (c *client) randomSchedule(name string) *fsmpb.SetSchedule {
	env := c.env
	s := &fsmpb.SetSchedule{
		Schedule: name, Cron: []string{"@every 1s", "@every 3s", "@every 7s", "* * * * *", "30 2 * * *", "*/20 9-17 * * MON-FRI"}[env.rng.IntN(6)],
		TimeZone: "Europe/Berlin", Task: &fsmpb.TaskSpec{Queue: "a", RequestId: "of one task"}, Replace: env.chance(0.7),
	}
	s.Misfire = env.cfg.schedulePolicies % 3
	s.Overlap = env.cfg.schedulePolicies / 3 % 3
	if s.Misfire == uint32(fsm.MisfireAll) {
		s.MaxMisfires = 1 + env.cfg.schedulePolicies%4
	}
	if env.chance(0.2) {
		s.Misfire, s.Overlap = env.rng.Uint32N(3), env.rng.Uint32N(3)
	}
	if env.cfg.broadcasts && name == "s2" && s.Cron != "@every 1s" {
		c.makeBroadcast(s.Task)
	}
	if env.cfg.unique && name == "s1" {
		s.Task.UniqueKey = "u1"
	}
	if env.hasFeature(feature.ScheduleRuns) {
		env.addRunOptions(s)
	}
	if env.hasApps() {
		env.addSpan(s)
	}
	env.addLatestOptions(s)
	return s
}

// addRunOptions gives a schedule random options of feature level 4.
func (env *simEnv) addRunOptions(s *fsmpb.SetSchedule) {
	if env.chance(0.3) {
		s.Overlap = uint32(fsm.OverlapQueue)
	}
	if env.chance(0.2) {
		s.Jitter = 4 * second
	}
	if env.chance(0.2) {
		s.Task.OnSuccess = []*fsmpb.TaskSpec{{Queue: "b"}}
		s.Task.OnDead = []*fsmpb.TaskSpec{{Queue: "a"}}
	}
	if env.chance(0.1) {
		s.Task.ExpiresIn = 6 * second
	}
	if s.Task.Broadcast == nil && env.chance(0.2) {
		s.Task.ConcurrencyKey = "x"
	}
}

// coverRuns records the coverage of schedules' tasks from feature level 4 on.
func (env *simEnv) coverRuns(e fsm.Event, c *fsmpb.Command) {
	t := e.Task
	if t == nil || t.Extras == nil || t.Extras.Schedule == "" {
		return
	}
	switch {
	case e.Kind == fsm.TaskSubmitted && t.Extras.Waiting && c.GetTriggerSchedule().GetBackfill():
		env.cover["backfilled run held"]++
	case e.Kind == fsm.TaskSubmitted && t.Extras.Waiting:
		env.cover["run held"]++
	case e.Kind == fsm.TaskScheduled && t.Extras.Waiting:
		env.cover["retried run held"]++
	}
}
