package sim

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// This file simulates snoozes that hold a queue or a concurrency key, and pauses with an end.

// seedHasHolds selects the seeds with holds and timed pauses. The other seeds draw no random numbers
// for them, so that seeds whose numbers are fixed in tests keep producing the same runs.
func seedHasHolds(seed uint64) bool { return seed%7 >= 2 && seed%7 <= 4 }

func (env *simEnv) hasHolds() bool { return env.cfg.holds && env.hasFeature(feature.Holds) }

// maybeHold may turn a job into a snooze that holds its queue or key, when the job's handler returns.
// As with a provider's rate limit, that is likely if another handler has just done so.
func (w *worker) maybeHold(j *job) {
	env := w.env
	if !env.hasHolds() || env.faultsOver {
		return
	}
	t, _ := env.table.Task(j.task)
	if t == nil {
		return
	}
	stops := env.queueStops[t.Queue]
	switch {
	case stops.KeyHolds[t.ConcurrencyKey()] != 0 && env.chance(0.8):
		j.hold = fsm.HoldKey
	case stops.Hold.Until != 0 && env.chance(0.5), env.chance(0.04):
		j.hold = fsm.HoldQueue
	case t.ConcurrencyKey() != "" && env.chance(0.25), env.chance(0.02):
		j.hold = fsm.HoldKey
	default:
		return
	}
	j.verb = "snooze"
	j.holdFor = env.rng.Int64N([]int64{1, second / 4, second, 2 * second, 8 * second}[env.rng.IntN(5)])
}

// shareOneKey sometimes gives all the tasks of a submit one queue and concurrency key, so that their
// attempts run at the same time.
func (env *simEnv) shareOneKey(specs []*fsmpb.TaskSpec) {
	if !env.hasHolds() || env.chance(0.7) {
		return
	}
	for _, s := range specs {
		if s.Broadcast == nil {
			s.Queue, s.ConcurrencyKey = specs[0].Queue, "x"
		}
	}
}

// changePausesAndKeyRates periodically pauses a queue until a time that may have passed, resumes a
// queue, or changes its rate limit per key.
func (env *simEnv) changePausesAndKeyRates() {
	if !env.cfg.holds || env.targetLevel < feature.TimedPauses {
		return
	}
	// Several attempts of a key must run at once, so that one can snooze while the key is held.
	for _, queue := range []string{"a", "b"} {
		if env.chance(0.8) {
			env.propose(setQueueCommand(queue, &fsmpb.QueueSettings{MaxRunningPerKey: new(uint32(4))}), nil)
		}
	}
	env.every(3*second, func() {
		if !env.hasFeature(feature.TimedPauses) {
			return
		}
		set := &fsmpb.SetQueue{Queue: []string{"a", "b"}[env.rng.IntN(2)]}
		switch p := env.rng.Float64(); {
		case p < 0.4:
			set.Paused, set.ResumeAt = new(true), env.stateTime()-second/2+env.rng.Int64N(4*second)
		case p < 0.7:
			set.Paused = new(false)
		case p < 0.85:
			set.Unset = []uint32{ratePerKeyField}
		default:
			rate := &fsmpb.RateLimit{Tokens: uint32(2 + env.rng.IntN(2)*2), Period: 2 * second, Burst: uint32(1 + env.rng.IntN(3))}
			set.Settings = &fsmpb.QueueSettings{RatePerKey: rate}
		}
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: set}}, nil)
	})
}

// ratePerKeyField is the number of QueueSettings.rate_per_key.
var ratePerKeyField = uint32(new(fsmpb.QueueSettings).ProtoReflect().Descriptor().Fields().ByName("rate_per_key").Number())

// compareHolds compares the pause and the holds of every queue with the model (S9). It also checks
// that a tick is due by the time they end, because otherwise an idle leader would never start the
// tasks that wait (L1).
func (env *simEnv) compareHolds(commands []*fsmpb.Command) {
	if !env.cfg.holds {
		return
	}
	before := env.queueStops
	env.queueStops = make(map[string]model.QueueStops)
	for _, name := range env.model.Queues() {
		q, want := env.table.Queue(name), env.model.QueueStops(name)
		if q == nil {
			failf("entry %d: queue %s is missing", env.index, name)
		}
		if q.Paused != want.Paused || q.PausedAt != want.PausedAt || q.ResumeAt != want.ResumeAt || model.Hold(q.Hold) != want.ShownHold {
			failf("entry %d: queue %s: paused %t from %d until %d, hold %+v; the model says %+v (S9)", env.index, name, q.Paused, q.PausedAt, q.ResumeAt, q.Hold, want)
		}
		if held := want.Hold.Until != 0; !want.Paused && held != (q.HeldBy == fsm.HeldByHandler) {
			failf("entry %d: queue %s is held by %q, the model says %+v (S9)", env.index, name, q.HeldBy, want)
		}
		env.checkWakeUp(want.ResumeAt, "the pause of queue "+name)
		if want.Hold.Until != 0 || len(want.KeyHolds) > 0 || len(before[name].KeyHolds) > 0 || env.index%16 == 0 {
			env.compareHeldTasks(q, want)
		}
		env.coverHolds(q, before[name], want, commands)
		env.queueStops[name] = want
	}
}

// compareHeldTasks checks the reason that the state machine gives for each ready task of a queue.
func (env *simEnv) compareHeldTasks(q *fsm.Queue, want model.QueueStops) {
	checked := 0
	for t := range env.table.Find(&fsmpb.TaskFilter{Queue: q.Name, States: []uint32{uint32(fsm.Ready)}}, 0) {
		checked++
		if checked > maxBacklog {
			return
		}
		queueUntil, keyUntil := want.Hold.Until, want.KeyHolds[t.ConcurrencyKey()]
		isTarget := t.Extras != nil && t.Extras.Target != nil
		if isTarget {
			queueUntil, keyUntil = 0, 0
		}
		reason, until := env.table.HeldBy(t), max(queueUntil, keyUntil)
		switch {
		case reason == fsm.HeldByHandler && queueUntil == 0, reason == fsm.HeldByKeyHandler && keyUntil == 0,
			reason == fsm.NotHeld && until != 0 && env.table.WaitsBehind(t) == 0:
			failf("entry %d: task %d is held by %q, the model says %+v (S9)", env.index, t.ID, reason, want)
		case env.table.WaitsBehind(t) != 0: // the end of a hold would not let the task start
		case reason == fsm.HeldByHandler:
			env.cover["task held with its queue"]++
			env.checkWakeUp(env.laterOfNextToken(queueUntil, q.Settings.GetRate()), "the hold of queue "+q.Name)
		case reason == fsm.HeldByKeyHandler:
			env.cover["task held with its key"]++
			env.checkWakeUp(env.laterOfNextToken(until, q.Settings.GetRatePerKey()), "the hold of key "+t.ConcurrencyKey())
		}
	}
}

// laterOfNextToken returns when a held task may start at the latest. It may also have to wait for the
// next token of a rate limit.
func (env *simEnv) laterOfNextToken(until int64, rate *fsmpb.RateLimit) int64 {
	if rate.GetTokens() == 0 {
		return until
	}
	return max(until, env.model.Now()+rate.GetPeriod()/int64(rate.GetTokens())+1)
}

// checkWakeUp checks that a tick is due by the time at, unless that is 0.
func (env *simEnv) checkWakeUp(at int64, what string) {
	if due := env.table.NextDue(); at != 0 && (due == 0 || due > max(at, env.model.Now())) {
		failf("entry %d: %s ends at %d, and the next tick is due at %d (L1)", env.index, what, at, due)
	}
}

// coverHolds records how an entry has changed the pause and the holds of a queue.
func (env *simEnv) coverHolds(q *fsm.Queue, before, after model.QueueStops, commands []*fsmpb.Command) {
	resumed, hasNewRate := false, false
	for _, c := range commands {
		set := c.GetSetQueue()
		resumed = resumed || (set.GetQueue() == q.Name && set.Paused != nil && !set.GetPaused())
		hasNewRate = hasNewRate || (set.GetQueue() == q.Name && set.GetSettings().GetRatePerKey() != nil)
	}
	cutShort, lengthened := false, false
	for key, until := range before.KeyHolds {
		cutShort = cutShort || (until > env.model.Now() && after.KeyHolds[key] == 0)
		lengthened = lengthened || (until > env.model.Now() && after.KeyHolds[key] > until)
	}
	queueHeld, keyHeld := after.Hold.Until != 0, len(after.KeyHolds) > 0
	env.coverIf("hold lengthened", before.Hold.Until != 0 && after.Hold.Until > before.Hold.Until)
	env.coverIf("hold continued after a break", before.Hold.Until == 0 && queueHeld && after.Hold.Since < env.model.Now())
	env.coverIf("hold ended by a resume", resumed && before.Hold.Until > env.model.Now())
	env.coverIf("key hold lengthened", lengthened)
	env.coverIf("key hold ended by a resume", resumed && cutShort)
	env.coverIf("key hold outlasts a new rate", hasNewRate && len(before.KeyHolds) > 0 && keyHeld)
	env.coverIf("key held with a rate limit", keyHeld && q.Settings.RatePerKey != nil)
	env.coverIf("key held without a rate limit", keyHeld && q.Settings.RatePerKey == nil)
	env.coverIf("key held in an ordered queue", keyHeld && q.Settings.GetOrdered() != 0)
	env.coverIf("key held in a fair queue", keyHeld && q.Settings.GetShare())
	env.coverIf("pause ended by itself", !resumed && before.ResumeAt != 0 && !after.Paused)
	env.coverIf("pause ended during a hold", !resumed && before.ResumeAt != 0 && !after.Paused && queueHeld)
	env.coverIf("end of a pause replaced", before.ResumeAt != 0 && after.Paused && after.ResumeAt != before.ResumeAt)
}
