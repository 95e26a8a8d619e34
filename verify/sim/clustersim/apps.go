package clustersim

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The workers belong to an application whose releases declare schedules. Each schedule has an end,
// which the leader must reach unless the schedule is dormant (L1). The checker's model checks the
// fire times (S11).

const (
	appName = "shop"
	// appDeployer is the client number, for newSubmitter, of the client that deploys releases.
	appDeployer = 61
)

// release is a version of the application's code. It must not be modified.
type release []*fsmpb.SetSchedule

// deployReleases periodically rolls out a new release or an earlier one, until the faults stop. A
// process keeps the release with which it has started.
func (c *submitter) deployReleases(ctx context.Context) {
	var releases []release
	for sleep(ctx, c.randomDuration(c.rng, 20*time.Second)) == nil && !c.faultsOver.Load() {
		now, ok := c.stateTime(feature.AppSchedules)
		if !ok {
			continue
		}
		next := c.randomRelease(fmt.Sprint("r", len(releases)), now)
		if len(releases) > 1 && c.rng.IntN(3) == 0 {
			next = releases[len(releases)-2]
		}
		releases = append(releases, next)
		c.release.Store(&next)
		for _, w := range c.workers {
			if sleep(ctx, c.randomDuration(c.rng, 3*time.Second)) != nil || c.faultsOver.Load() {
				return
			}
			w.deploying.Store(true)
			(*w.kill.Load())()
		}
		_ = sleep(ctx, 15*time.Second) // the loop checks ctx
	}
}

func (c *submitter) randomRelease(revision string, now int64) (r release) {
	for _, name := range []string{"declared-1", "declared-2"} {
		if c.rng.IntN(3) == 0 {
			continue
		}
		s := &fsmpb.SetSchedule{
			Schedule: name, App: appName, Revision: revision, Cron: []string{"@every 3s", "@every 7s", "* * * * *"}[c.rng.IntN(3)],
			Task: &fsmpb.TaskSpec{Queue: "a", Kind: "k"}, Misfire: c.rng.Uint32N(2), Overlap: uint32(fsm.OverlapSkip),
			EndAt: now + int64(20*time.Second+c.randomDuration(c.rng, 40*time.Second)), RunAtCreate: c.rng.IntN(2) == 0,
		}
		if c.rng.IntN(2) == 0 {
			s.StartAt = now + int64(c.randomDuration(c.rng, 15*time.Second)-5*time.Second)
		}
		r = append(r, s)
	}
	return r
}

// currentRelease returns the release that a new process runs. ok is false before the first
// deployment, when workers have no application.
func (env *simEnv) currentRelease() (r release, ok bool) {
	if current := env.release.Load(); current != nil {
		return *current, true
	}
	return nil, false
}

// revisions returns the revision of each schedule, by name.
func (r release) revisions() map[string]string {
	revisions := make(map[string]string)
	for _, s := range r {
		revisions[s.Schedule] = s.Revision
	}
	return revisions
}

// forSDK returns the schedules as a worker with the SDK declares them.
func (r release) forSDK() (schedules []client.Schedule) {
	for _, s := range r {
		declared := client.Schedule{
			Name: s.Schedule, Cron: s.Cron, Task: client.Task{Queue: s.Task.Queue, Kind: s.Task.Kind},
			End: time.Unix(0, s.EndAt), RunAtCreate: s.RunAtCreate,
		}
		if s.StartAt != 0 {
			declared.Start = time.Unix(0, s.StartAt)
		}
		schedules = append(schedules, declared)
	}
	return schedules
}

// declareSchedules creates the schedules of a release, and repeats that like an SDK until ctx is
// done or the faults stop. It runs beside a process, so it has a caller of its own.
func (c *caller) declareSchedules(ctx context.Context, r release) {
	for pause := time.Second; sleep(ctx, pause) == nil && !c.faultsOver.Load(); {
		pause = 30 * time.Second
		for _, s := range r {
			_, err := callMaster(ctx, c, c.leader, func(ctx context.Context, n *cluster.Node) (fsm.Result, error) {
				res, _, err := n.Propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: proto.CloneOf(s)}})
				return res, err
			})
			if err != nil {
				c.switchMaster(err)
				pause = time.Second
			}
		}
	}
}

// describeUnfinishedSchedule describes an application's schedule that still has to fire, or returns
// "" if there is none.
func describeUnfinishedSchedule(m *fsm.Machine) string {
	for s := range m.SchedulesAfter("") {
		if s.App != "" && s.DormantSince == 0 && (!s.Planned || s.NextFire != 0) {
			return fmt.Sprintf("schedule %s has not reached its end", s.Name)
		}
	}
	return ""
}

// coverApps records the coverage of the application's schedules in an entry.
func (j *journal) coverApps(e cluster.AppliedEntry, commands []*fsmpb.Command) {
	for _, v := range e.Done.Events {
		switch {
		case v.Kind == fsm.ScheduleDormant:
			j.env.reached("schedule became dormant")
		case v.Kind == fsm.ScheduleWoken:
			j.env.reached("schedule woke")
		case v.Kind == fsm.TaskSubmitted && commands[v.Command].GetSetSchedule() != nil:
			j.env.reached("schedule ran at its creation")
		}
	}
	for i, c := range commands {
		if c.GetSetSchedule().GetApp() != "" {
			j.env.reached("declaration answered " + e.Done.Results[i].Outcome.String())
		}
		for _, item := range c.GetFire().GetItems() {
			if item.FireTime != 0 && item.NextFire == 0 {
				j.env.reached("schedule reached its end")
			}
		}
	}
}
