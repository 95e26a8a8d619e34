package sim

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// configureQueues gives the queues their initial random settings.
func (env *simEnv) configureQueues() {
	for _, name := range []string{"a", "b"} {
		set := &fsmpb.QueueSettings{}
		if env.cfg.smallRetention {
			set.RetainCount = new(env.rng.Uint64N(30))
		}
		if env.cfg.limits {
			if env.chance(0.5) {
				set.MaxRunning = new(uint32(1 + env.rng.IntN(5)))
			}
			if env.chance(0.5) {
				set.MaxRunningPerKey = new(uint32(1 + env.rng.IntN(3)))
			}
			if env.chance(0.3) {
				set.Rate = &fsmpb.RateLimit{Tokens: uint32(5 + env.rng.IntN(3)*5), Period: second * 3, Burst: uint32(1 + env.rng.IntN(5))}
			}
		}
		if env.cfg.ageing && env.chance(0.7) {
			set.Ageing = new(second)
		}
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: name, Settings: set}}}, nil)
	}
}

// startFaults starts the faults that the seed has enabled.
func (env *simEnv) startFaults() {
	env.every(env.cfg.leaderCrashInterval, env.crashLeader)
	env.every(env.cfg.workerCrashInterval, func() { env.randomWorker().crash() })
	env.every(env.cfg.workerFreezeInterval, func() { env.randomWorker().freeze() })
	env.every(15*second, func() { env.randomWorker().leave() })
	if env.cfg.tokens {
		env.every(second/2, env.impersonateWorker)
	}
	if env.cfg.kinds {
		env.every(5*second, func() { env.randomWorker().sendStuck() })
	}
	if env.cfg.broadcasts {
		env.every(10*second, func() { env.randomWorker().relabel() })
	}
	if env.cfg.staleReportRate > 0 {
		env.every(int64(float64(second)/(4*env.cfg.staleReportRate+0.1)), func() { env.randomWorker().repeatOldReport() })
		env.every(2*second, func() { env.clients[env.rng.IntN(len(env.clients))].repeatAnswered() })
	}
	env.every(20*second, func() {
		session := 1 + env.rng.Uint64N(40) // a late expiry, possibly of a session that no longer exists
		if s := env.table.SessionOf(env.randomWorker().name); s != nil && env.chance(0.5) {
			session = s.ID
		}
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_ExpireSession{ExpireSession: &fsmpb.ExpireSession{Session: session}}}, nil)
	})
}

func (env *simEnv) randomWorker() *worker { return env.workers[env.rng.IntN(len(env.workers))] }

// drainTimeout is much longer than the slowest simulation needs for its TTLs, backoffs, grace
// periods and rate limits in sequence.
const drainTimeout = 30 * minute

// drain stops all faults, waits until every task has finished (L1), and then repeats all
// comparisons.
func (env *simEnv) drain() {
	env.faultsOver = true
	env.runUntil(env.now + second)
	if !env.leader.up {
		env.runUntil(env.now + 45*second)
	}
	for _, w := range env.workers {
		w.token = "" // the cluster key has every permission
		w.frozenUntil = 0
		w.labels["gpu"] = "a100"
		w.queues = []string{"a", "b"}
		w.resources = maxResources()
		if w.alive {
			w.attach()
		} else {
			w.start()
		}
	}
	for until := env.now + drainTimeout; env.now < until && !env.isDrained(); {
		env.unpauseQueues()
		env.deleteSchedules()
		env.undrainWorkers()
		env.unblockKeys(until-env.now < drainTimeout/2)
		env.runUntil(env.now + second)
	}
	if !env.isDrained() {
		for t := range env.table.TasksBefore(0) {
			if !t.State.Terminal() {
				failf("task %d is still %v when %d minutes have passed since the last fault (L1)", t.ID, t.State, drainTimeout/minute)
			}
		}
		failf("calls without an answer long after the last fault (L1)")
	}
	env.compareAll()
	env.compareWithFollower()
	for _, c := range env.clients {
		c.checkAcked()
	}
}

// unpauseQueues resumes every queue whose pause has no end. It runs repeatedly, because a late call
// may pause a queue again.
func (env *simEnv) unpauseQueues() {
	for q := range env.table.QueuesAfter("") {
		if q.Paused && q.ResumeAt == 0 {
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: q.Name, Paused: new(false)}}}, nil)
		}
	}
}

// deleteSchedules deletes every schedule that is not dormant. The others expire in ageRecords.
func (env *simEnv) deleteSchedules() {
	for s := range env.table.SchedulesAfter("") {
		if s.DormantSince == 0 {
			env.propose(deleteScheduleCommand(s.Name), nil)
		}
	}
}

func (env *simEnv) isDrained() bool {
	for s := range env.table.SchedulesAfter("") {
		if s.DormantSince == 0 {
			return false
		}
	}
	for t := range env.table.TasksBefore(0) {
		if !t.State.Terminal() {
			return false
		}
	}
	for _, c := range env.clients {
		if len(c.openCalls) > 0 {
			return false
		}
	}
	return true
}
