package sim

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file draws the situations of feature level 8: supervised and blocked workers, scoped keys,
// successors, and changing retry policies. It draws no random number at a lower level, so that the
// regression seeds of those levels keep their runs.

// supervises reports whether the worker promises to report hung handlers in its next attach.
func (w *worker) supervises() bool {
	return w.env.hasFeature(feature.Supervision) && w.env.chance(0.6)
}

// reportBlocked does what the leader does if a frozen process says that it is blocked.
func (w *worker) reportBlocked() {
	if !w.env.hasFeature(feature.Supervision) || w.env.now >= w.frozenUntil || w.env.table.Session(w.session) == nil {
		return
	}
	update := &fsmpb.UpdateSession{Session: w.session}
	for t := range w.env.table.HeldTasks(w.session) {
		if !w.knowsFence(t.Fence) {
			update.Unreceived = append(update.Unreceived, t.Fence)
		}
	}
	w.env.leader.lastHeartbeats[w.session] = w.env.now
	w.sendCommand(&fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: update}}, w.boot(), func(fsm.Result) {})
	w.env.after(heartbeatInterval, w.reportBlocked)
}

// maybeSubmitSuccessor lets the handler of t submit t's own unique key, sometimes twice.
func (w *worker) maybeSubmitSuccessor(t *fsm.Task) {
	env := w.env
	if !env.hasFeature(feature.Successors) || env.faultsOver || t.Extras == nil || t.Extras.UniqueKey == "" || env.chance(0.6) {
		return
	}
	submit := new(fsmpb.Submit)
	for range 1 + env.rng.IntN(2) {
		submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{
			Queue: t.KeyScope().Queue, Kind: t.Kind, UniqueKey: t.Extras.UniqueKey, SubmittedBy: t.ID, Delay: env.rng.Int64N(2 * second),
		})
	}
	env.clients[0].addDependencies(submit.Tasks)
	w.sendCommand(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}}, w.boot(), func(fsm.Result) {})
}

// addKeyScope gives a signal by unique key a queue, a kind, both or neither. start is the task of a
// signal-with-start, or nil.
func (c *client) addKeyScope(s *fsmpb.Signal, start *fsmpb.TaskSpec) {
	switch {
	case s.UniqueKey == "" || !c.env.hasFeature(feature.KeyScopes):
	case start != nil:
		s.Queue, s.Kind = start.Queue, &start.Kind
	default:
		if c.env.chance(0.4) {
			s.Queue = c.randomQueue()
		}
		if c.env.chance(0.4) {
			s.Kind = new([]string{"k", "m"}[c.env.rng.IntN(2)])
		}
	}
}

// changeRetryPolicies periodically changes the retry settings of a queue, whose tasks already wait.
func (env *simEnv) changeRetryPolicies() {
	if env.targetLevel < feature.QueueRetries {
		return
	}
	env.every(6*second, func() {
		if !env.cfg.defaults || !env.hasFeature(feature.QueueRetries) {
			return
		}
		set := &fsmpb.QueueSettings{MaxAttempts: new(1 + env.rng.Uint32N(5))}
		if env.chance(0.5) {
			set.BackoffBase, set.BackoffMax = new(1+env.rng.Int64N(second)), new(second+env.rng.Int64N(2*second))
		}
		queue := env.clients[0].randomQueue()
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Settings: set}}}, nil)
	})
}

// addLatestOptions may give a schedule the overlap policy latest or the default policy, a deadline and
// another kind.
func (env *simEnv) addLatestOptions(s *fsmpb.SetSchedule) {
	if !env.hasFeature(feature.LatestRuns) {
		return
	}
	switch p := env.rng.Float64(); {
	case p < 0.3:
		s.Overlap = uint32(fsm.OverlapLatest)
	case p < 0.6:
		s.Overlap, s.DefaultOverlap = 0, true
	}
	if env.chance(0.15) {
		s.Task.Deadline = 5 * second
	}
	if env.chance(0.3) {
		s.Task.Kind = []string{"k", "m"}[env.rng.IntN(2)]
	}
}

// coverFeatureLevel8 records the coverage of situations that exist from feature level 8 on.
func (env *simEnv) coverFeatureLevel8(e fsm.Event, c *fsmpb.Command) {
	t := e.Task
	if t == nil || !env.hasFeature(feature.KeyScopes) {
		return
	}
	isOverlapped := e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonOverlapped
	env.coverIf("run killed by the next", isOverlapped && t.State == fsm.Dead)
	env.coverIf("run took a later fire time", e.Kind == fsm.TaskReplaced && c.GetFire() != nil)
	env.coverIf("taken from a blocked worker", e.Cause == fsm.CauseReleased && len(c.GetUpdateSession().GetUnreceived()) > 0)
	env.coverIf("retry kept its start", e.Kind == fsm.TaskScheduled && c.GetRetry() != nil && t.ScheduledFor() == fsm.ForDelay)
	if e.Kind == fsm.TaskFinished && t.State == fsm.Succeeded && len(t.Ended) > 0 {
		last := t.Ended[len(t.Ended)-1]
		env.coverIf("succeeded after its timeout", last.At > last.StartedAt+t.Timeout+second)
	}
	if e.Kind == fsm.TaskSubmitted && t.Extras != nil && t.Extras.UniqueKey != "" {
		env.coverIf("successor submitted", t.IsBlocked() && c.GetSubmit() != nil && c.GetSubmit().GetTasks()[0].GetSubmittedBy() != 0)
		env.coverIf("key held in two scopes", len(env.table.KeyHolders(fsm.KeyQuery{Key: t.Extras.UniqueKey})) > 1)
	}
}
