package sim

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file simulates the limits that sessions announce, and callbacks for every ending.

// seedHasKindLimits selects the seeds with both features. The other seeds draw no random numbers for
// them, so that seeds whose numbers are fixed in tests keep producing the same runs.
func seedHasKindLimits(seed uint64) bool { return seed%11 >= 7 }

func (env *simEnv) hasKindLimits() bool {
	return env.cfg.kindLimits && env.hasFeature(feature.KindLimits)
}

// addLimits adds random limits to the command that opens a session. They differ between workers and
// between the attaches of one worker, as in a deployment.
func (w *worker) addLimits(open *fsmpb.OpenSession) {
	env := w.env
	if !env.hasKindLimits() || env.faultsOver || env.cfg.largeWorkKind != 0 {
		return
	}
	for _, kind := range []string{"k", "m"} {
		limit := &fsmpb.KindLimit{Kind: kind}
		if env.chance(0.3) {
			limit.MaxRunning = 1 + env.rng.Uint32N(4)
		}
		if env.chance(0.25) {
			limit.Rate = &fsmpb.RateLimit{Tokens: 2 << env.rng.IntN(4), Period: second, Burst: 1 + env.rng.Uint32N(3)}
		}
		if limit.MaxRunning != 0 || limit.Rate != nil {
			open.Limits = append(open.Limits, limit)
		}
	}
	for _, q := range open.Queues {
		if env.chance(0.3) {
			q.Slots = 1 + env.rng.Uint32N(2)
		}
	}
}

// maybeAddEndCallbacks may give a task callbacks for every ending.
func (c *client) maybeAddEndCallbacks(s *fsmpb.TaskSpec) {
	if !c.env.hasKindLimits() || !c.env.chance(0.25) {
		return
	}
	for range 1 + c.env.rng.IntN(2) {
		s.FollowUp = append(s.FollowUp, c.followUp())
	}
}

// checkKindLimits checks that a tick will announce the next token of each kind that waits for one, and
// records which limits hold tasks back.
func (env *simEnv) checkKindLimits() {
	if !env.hasKindLimits() {
		return
	}
	for _, queue := range env.table.QueuesWithReadyTasks() {
		for _, backlog := range env.table.ReadyKinds(queue) {
			if backlog.HeldBy == fsm.HeldByKindRate {
				env.checkWakeUp(env.model.Now()+2*second, "the rate limit of kind "+backlog.Kind)
			}
			env.coverIf("kind at its concurrency limit", backlog.HeldBy == fsm.HeldByKindConcurrency)
			env.coverIf("kind at its rate limit", backlog.HeldBy == fsm.HeldByKindRate)
		}
	}
}

// coverEndCallback records the endings that have callbacks.
func (env *simEnv) coverEndCallback(e fsm.Event) {
	if e.Kind != fsm.TaskFinished || e.Task.Extras == nil || len(e.Task.Extras.FollowUp) == 0 {
		return
	}
	env.cover["called back after "+e.Task.State.String()]++
	env.coverIf("called back after an expiry", e.Task.Reason == fsm.ReasonExpired)
	env.coverIf("called back after a failed parent", e.Task.Reason == fsm.ReasonParent)
	env.coverIf("called back after a replacement in place", e.Task.IsReplaced() && e.Task.Extras.ReplacedBy < e.Task.ID)
}
