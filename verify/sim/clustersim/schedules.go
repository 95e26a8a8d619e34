package clustersim

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// schedules covers every misfire policy, with different overlap policies. The leader
// evaluates their rules, and the checker's model checks every fire time with its own implementation
// of rules (S11).
var schedules = []*fsmpb.SetSchedule{
	{Schedule: "last", Cron: "@every 2s", Misfire: uint32(fsm.MisfireLast), Overlap: uint32(fsm.OverlapSkip)},
	{Schedule: "skip", Cron: "* * * * *", TimeZone: "Europe/Berlin", Misfire: uint32(fsm.MisfireSkip), Overlap: uint32(fsm.OverlapAllow)},
	{Schedule: "all", Cron: "@every 5s", Misfire: uint32(fsm.MisfireAll), MaxMisfires: 3, Overlap: uint32(fsm.OverlapCancelOld)},
	{Schedule: "latest", Cron: "@every 3s", Misfire: uint32(fsm.MisfireLast), Overlap: uint32(fsm.OverlapLatest)},
}

// createSchedules creates the schedules.
func (c *submitter) createSchedules(ctx context.Context) {
	for _, s := range schedules {
		set := &fsmpb.SetSchedule{
			Schedule: s.Schedule, Cron: s.Cron, TimeZone: s.TimeZone, Misfire: s.Misfire, MaxMisfires: s.MaxMisfires, Overlap: s.Overlap,
			Task: &fsmpb.TaskSpec{Queue: "a", Kind: "k", ExpiresIn: int64(time.Minute)},
		}
		// A cluster forms at level 1 if a member is unresponsive at the start.
		if _, hasLatest := c.stateTime(feature.LatestRuns); !hasLatest && fsm.Overlap(set.Overlap) == fsm.OverlapLatest {
			set.Overlap = uint32(fsm.OverlapSkip)
		}
		c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: set}})
	}
}

// changeSchedule pauses, resumes or triggers a random schedule.
func (c *submitter) changeSchedule(ctx context.Context) {
	name := schedules[c.rng.IntN(len(schedules))].Schedule
	if c.rng.IntN(3) == 0 {
		c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_TriggerSchedule{TriggerSchedule: &fsmpb.TriggerSchedule{Schedule: name}}})
		return
	}
	pause := &fsmpb.PauseSchedule{Schedule: name, Paused: c.rng.IntN(3) == 0}
	c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_PauseSchedule{PauseSchedule: pause}})
}

// deleteSchedules deletes the schedules, so that all tasks can finish.
func (c *submitter) deleteSchedules(ctx context.Context) {
	for _, s := range schedules {
		c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_DeleteSchedule{DeleteSchedule: &fsmpb.DeleteSchedule{Schedule: s.Schedule}}})
	}
}

// proposeUntilApplied is like propose, but sends the command again as a new call if the state
// machine has forgotten the call.
func (c *submitter) proposeUntilApplied(ctx context.Context, cmd *fsmpb.Command) {
	for {
		a, err := c.propose(ctx, cmd)
		if err != nil || a.res.Outcome != fsm.CallForgotten {
			return
		}
		c.reached("call forgotten")
	}
}

// coverScheduledTask records the coverage of tasks that schedules have created.
func (j *journal) coverScheduledTask(v *fsm.Event) {
	if x := v.Task.Extras; v.Kind == fsm.TaskSubmitted && x != nil && x.Schedule != "" {
		j.env.reached("schedule fired")
		if x.FireTime != 0 && v.Task.SubmittedAt-x.FireTime > fsm.MisfireAfter {
			j.env.reached("misfire caught up")
		}
	}
}
