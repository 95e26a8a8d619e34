package sim

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// This file simulates applications whose workers declare schedules, and schedules with a start, an
// end or a first run. The applications and the clients compete for the same few schedule names.

// seedHasApps selects the seeds with applications, for the same reason as seedHasHolds.
func seedHasApps(seed uint64) bool { return seed%7 >= 4 && seed%crowdEvery != 0 }

func (env *simEnv) hasApps() bool { return env.cfg.apps && env.hasFeature(feature.AppSchedules) }

// release is a version of an application's code.
type release struct {
	app       string
	schedules []*fsmpb.SetSchedule // must not be modified
}

// deployApps periodically rolls out a release to most workers. A few run another application, or
// none.
func (env *simEnv) deployApps() {
	if !env.cfg.apps || env.targetLevel < feature.AppSchedules {
		return
	}
	deploy := func() {
		if !env.hasApps() {
			return
		}
		app := "shop"
		if env.hasFeature(feature.CodeOwners) && env.chance(0.5) {
			app = fsm.CodeOwner
		}
		next := env.nextRelease(app)
		for _, w := range env.workers {
			r := next
			if env.chance(0.2) {
				r = env.nextRelease([]string{"blog", ""}[env.rng.IntN(2)])
			}
			env.after(env.rng.Int64N(3*second), func() { w.deploy(r) })
		}
	}
	env.after(second, deploy)
	env.every(7*second, deploy)
	env.every(8*second, func() { env.randomWorker().changeQueues() })
}

// nextRelease returns an earlier release of an application, as for a rollback, or a new release
// that keeps, changes, adds and drops schedules.
func (env *simEnv) nextRelease(app string) release {
	earlier := env.releases[app]
	if len(earlier) > 1 && env.chance(0.3) {
		return earlier[env.rng.IntN(len(earlier))]
	}
	r := release{app: app}
	for i := range scheduleNames {
		name := fmt.Sprintf("s%d", i)
		if app == "" || env.chance(0.35) {
			continue
		}
		s := env.clients[0].randomSchedule(name)
		s.App, s.Revision, s.Replace = app, fmt.Sprint("r", len(earlier)), false
		if len(earlier) > 0 && env.chance(0.5) {
			last := earlier[len(earlier)-1].schedules
			if k := slices.IndexFunc(last, func(o *fsmpb.SetSchedule) bool { return o.Schedule == name }); k >= 0 {
				s = last[k]
			}
		}
		r.schedules = append(r.schedules, s)
	}
	env.releases[app] = append(earlier, r)
	return r
}

// deploy makes the worker run a release. Its process usually stays, and attaches again.
func (w *worker) deploy(r release) {
	w.release = r
	switch {
	case !w.alive || w.env.faultsOver:
	case w.env.chance(0.15):
		w.leave()
	case w.env.chance(0.15):
		w.crash()
	default:
		w.attach()
	}
}

// changeQueues makes the worker's session serve other queues, until the worker attaches again.
func (w *worker) changeQueues() {
	if !w.env.hasApps() || !w.alive || w.session == 0 {
		return
	}
	update := &fsmpb.UpdateSession{Session: w.session, Queues: []*fsmpb.QueueWeight{{Queue: []string{"a", "b"}[w.env.rng.IntN(2)], Weight: 1}}}
	w.sendCommand(&fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: update}}, w.boot(), func(fsm.Result) {})
}

// addDeclarations adds the worker's application and revisions to the command that opens a session.
func (w *worker) addDeclarations(open *fsmpb.OpenSession) {
	if w.release.app == "" {
		return
	}
	open.App, open.Schedules = w.release.app, make(map[string]string)
	// A worker with a named application may be too old to list queues.
	listsQueues := w.env.hasFeature(feature.CodeOwners) && (open.App == fsm.CodeOwner || w.env.chance(0.7))
	for _, s := range w.release.schedules {
		key := s.Schedule
		if listsQueues {
			key = fsm.DeclarationKey(open.App, s.Schedule, s.Task.Queue, s.Task.Kind)
		}
		open.Schedules[key] = s.Revision
	}
}

// declareSchedules creates the schedules of the worker's release. Unlike an SDK, it does so after
// every attach, and repeats at random.
func (w *worker) declareSchedules() {
	if len(w.release.schedules) == 0 || w.env.faultsOver {
		return
	}
	for _, s := range w.release.schedules {
		w.sendCommand(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: s}}, w.boot(), func(fsm.Result) {})
	}
	if w.env.chance(0.4) {
		w.after(w.env.rng.Int64N(4*second), w.declareSchedules)
	}
}

// reapplySchedule returns a client's request for a schedule that a release declares, or nil. It
// comes from a deployment script, or from a version of the code that names no application.
func (env *simEnv) reapplySchedule() *fsmpb.SetSchedule {
	declared := env.randomWorker().release.schedules
	if len(declared) == 0 {
		return nil
	}
	s := proto.CloneOf(declared[env.rng.IntN(len(declared))])
	s.Replace = env.chance(0.6)
	switch p := env.rng.Float64(); {
	case p < 0.35:
		s.App, s.Revision = "", ""
	case p < 0.5:
		s.Revision = "next"
	case p < 0.6:
		s.Jitter += second
	case p < 0.7:
		s.RunAtCreate = !s.RunAtCreate
	case p < 0.8:
		s.EndAt = max(s.StartAt, env.stateTime()) + 5*second
	case p < 0.9:
		s.Paused = true
	}
	if env.hasFeature(feature.CodeOwners) && env.chance(0.4) {
		s.App = ""
		s.KeepOwner = env.chance(0.7)
		if s.KeepOwner {
			s.Revision = ""
		}
	}
	return s
}

// addSpan may give a schedule a start, an end, a first run, a pause or another queue.
func (env *simEnv) addSpan(s *fsmpb.SetSchedule) {
	now := env.stateTime()
	unit := []int64{1, second}[env.rng.IntN(2)] // a start or an end on a full second can be a fire time
	if env.chance(0.4) {
		s.StartAt = (now - 2*second + env.rng.Int64N(5*second)) / unit * unit
	}
	if env.chance(0.3) {
		s.EndAt = (max(s.StartAt+second, now-2*second) + env.rng.Int64N(12*second)) / unit * unit
	}
	s.RunAtCreate, s.Paused = env.chance(0.4), env.chance(0.05)
	if env.chance(0.15) {
		s.Task.Queue = "b"
	}
}

// compareDeclarations compares the application and the schedules of every session with the model.
func (env *simEnv) compareDeclarations() {
	if !env.cfg.apps {
		return
	}
	for s := range env.table.Sessions() {
		if app, revisions := env.model.Declarations(s.ID); s.App != app || !maps.Equal(s.Schedules, revisions) {
			failf("entry %d: session %d declares %q %v, the model says %q %v", env.index, s.ID, s.App, s.Schedules, app, revisions)
		}
	}
}

// coverApps records how an entry has changed the schedules of applications, and the schedules with
// a start, an end or a first run.
func (env *simEnv) coverApps(done *model.Applied) {
	if !env.cfg.apps {
		return
	}
	before := env.schedules
	env.schedules = make(map[string]model.Schedule)
	for _, name := range env.model.Schedules() {
		env.schedules[name] = env.model.Schedule(name)
	}
	for name, old := range before {
		if _, exists := env.schedules[name]; !exists && old.DormantSince != 0 && done.Now-old.DormantSince >= dormantRetention {
			env.cover["dormant schedule deleted"]++
		}
	}
	for name, s := range env.schedules {
		old, existed := before[name]
		env.coverIf("schedule became dormant", old.DormantSince == 0 && s.DormantSince != 0)
		env.coverIf("schedule woke", old.DormantSince != 0 && s.DormantSince == 0 && s.App != "")
		env.coverIf("schedule stored under a longer name", s.DeclaredName != name)
		env.coverIf("schedule adopted", existed && old.App == "" && s.App != "")
		env.coverIf("schedule left its application", old.App != "" && s.App == "")
		env.coverIf("revision replaced", old.App != "" && s.App != "" && old.Revision != s.Revision)
		env.coverIf("ran at its creation", !existed && s.LastFire == done.Now)
		env.coverIf("first run left out", !existed && s.RunAtCreate && s.Fired == 0)
		env.coverIf("fired at its start", s.LastFire != old.LastFire && s.LastFire == s.StartAt)
		env.coverIf("schedule reached its end", s.EndAt != 0 && old.Next != 0 && s.Planned && s.Next == 0)
	}
	for i, c := range done.Commands[:len(done.Results)] {
		set, outcome := c.GetSetSchedule(), done.Results[i].Outcome
		if s := env.schedules[set.GetSchedule()]; set.GetApp() != "" {
			env.coverIf("declared revision kept", outcome == "EXISTING" && s.Revision != set.Revision)
			env.coverIf("declared by another application", outcome == "SCHEDULE_TAKEN" && s.App != "" && s.App != set.App)
		}
		env.coverIf("declared schedule edited", set.GetKeepOwner() && outcome == "ACCEPTED" && env.schedules[set.GetSchedule()].App != "")
		for _, item := range c.GetFire().GetItems() {
			env.coverIf("dormant schedule not fired", env.schedules[item.Schedule].DormantSince != 0)
		}
	}
}

// dormantRetention is how long a schedule stays dormant before it is deleted
// (docs/reference/schedules.md).
const dormantRetention = 7 * 24 * hour
