package sim

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// sessionTTL and heartbeatInterval have the product's values.
const (
	sessionTTL        = 10 * second
	heartbeatInterval = 2 * second
)

// leader simulates the part of package cluster on which the state machine depends: it puts commands
// into entries. It is as unreliable as a real leader is allowed to be.
type leader struct {
	up             bool
	term           uint64
	termStart      int64            // the simulated time at which the leader's term began
	lastHeartbeats map[uint64]int64 // the time of each session's last heartbeat
	baseTime       int64            // the state machine's time when its term began
	inbox          []proposal
	flushScheduled bool
	lastFire       *fsmpb.Fire // the last fire times proposed, by this leader or an earlier one
	lastFireAt     int64
}

type proposal struct {
	command *fsmpb.Command
	reply   func(fsm.Result) // nil: no caller waits
}

// commandRank determines the order of commands within an entry.
func commandRank(c *fsmpb.Command) int {
	switch c.GetKind().(type) {
	case *fsmpb.Command_OpenSession, *fsmpb.Command_UpdateSession, *fsmpb.Command_CloseSession, *fsmpb.Command_ExpireSession:
		return 0
	case *fsmpb.Command_Complete, *fsmpb.Command_Fail, *fsmpb.Command_Release, *fsmpb.Command_Cancel:
		return 1
	case *fsmpb.Command_Tick:
		return 2
	case *fsmpb.Command_Assign:
		return 4
	}
	return 3
}

// elect starts a new leader with a new term.
func (env *simEnv) elect() {
	l := &env.leader
	l.term++
	l.up = true
	l.termStart = env.now
	l.inbox = nil
	l.lastHeartbeats = make(map[uint64]int64)
	for s := range env.table.Sessions() { // each session has a full TTL from now on
		l.lastHeartbeats[s.ID] = env.now
	}
	_, _, stateNow := env.table.Position()
	l.baseTime = max(stateNow, env.now)
	if env.cfg.clockJumps && !env.faultsOver && env.chance(0.5) {
		l.baseTime += env.rng.Int64N(10 * second)
		if env.chance(0.2) {
			l.baseTime += env.rng.Int64N(30 * hour)
			env.cover["clock jumped"]++
		}
	}
	env.tracef("term %d at +%.3fs", l.term, seconds(env.now-epoch))
	term := l.term
	env.after(millisecond, func() { env.checkDeadlines(term) })
	if l.lastFire != nil && env.stateTime()-l.lastFireAt < misfireThreshold { // a real leader would recompute older fire times
		env.cover["fired by a new leader again"]++
		env.proposeFire(l.lastFire)
	}
}

// checkDeadlines runs several times a second. It expires sessions that have missed their
// heartbeats, and proposes the work that is due.
func (env *simEnv) checkDeadlines(term uint64) {
	l := &env.leader
	if !l.up || l.term != term {
		return
	}
	for s := range env.table.Sessions() {
		last, known := l.lastHeartbeats[s.ID]
		if !known {
			l.lastHeartbeats[s.ID] = env.now
			continue
		}
		if env.now-last > 2*heartbeatInterval && env.table.FeatureLevel() >= feature.LostAssignments {
			env.proposeUnconfirmed(s.ID, last)
		}
		if env.now-last > s.TTL {
			env.cover["session silent"]++
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_ExpireSession{ExpireSession: &fsmpb.ExpireSession{Session: s.ID}}}, nil)
		}
	}
	env.fireSchedules()
	env.flushSoon()
	env.after(100*millisecond+env.rng.Int64N(200*millisecond), func() { env.checkDeadlines(term) })
}

// proposeUnconfirmed names the attempts of a silent session that have timed out. Its last heartbeat
// stands for its last acknowledgement.
func (env *simEnv) proposeUnconfirmed(session uint64, lastHeartbeat int64) {
	var fences []uint64
	for t := range env.table.HeldTasks(session) {
		if t.State == fsm.Stopping && !t.Unconfirmed && t.StartedAt >= lastHeartbeat {
			fences = append(fences, t.Fence)
		}
	}
	if len(fences) > 0 {
		update := &fsmpb.UpdateSession{Session: session, Unconfirmed: fences}
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: update}}, nil)
	}
}

// propose sends a command to the leader. The command is lost if there is no leader.
func (env *simEnv) propose(c *fsmpb.Command, reply func(fsm.Result)) {
	if !env.leader.up {
		return
	}
	env.leader.inbox = append(env.leader.inbox, proposal{c, reply})
	env.flushSoon()
}

func (env *simEnv) flushSoon() {
	if env.leader.flushScheduled {
		return
	}
	env.leader.flushScheduled = true
	term := env.leader.term
	env.after(env.rng.Int64N(3*millisecond), func() {
		env.leader.flushScheduled = false
		if env.leader.up && env.leader.term == term {
			env.flush(true)
		}
	})
}

// flush commits one entry with the proposed commands, a tick if one is due, and assignments. If
// sendReplies is false, no caller gets a response.
func (env *simEnv) flush(sendReplies bool) {
	batch := env.leader.inbox
	if n := len(batch); n > 1 && env.chance(0.2) {
		batch = batch[:1+env.rng.IntN(n-1)]
	}
	env.leader.inbox = slices.Clone(env.leader.inbox[len(batch):])
	now := env.stateTime()
	spare := env.timeoutGraceCutoff(now)
	// Seeds with large batches or broadcasts often skip a due tick, so that more happens between
	// two ticks.
	lazy := env.cfg.largeWorkKind > 0 && env.chance(0.4)
	shortage := env.hasFeature(feature.Admission) && !env.faultsOver && env.now/(5*second)%4 == 0
	if due := env.table.NextDueSparing(spare); (due != 0 && due <= now && !lazy) || shortage != (env.table.Shortage() != fsm.NotHeld) || env.chance(0.01) {
		tick := &fsmpb.Tick{SpareBefore: spare}
		if env.hasFeature(feature.TickLimits) && env.index%3 == 0 {
			tick.Most = fsm.MaxTransitions / 2
		}
		if shortage {
			tick.Shortage, tick.Headroom = uint32(fsm.HeldByDisk), 600
			if env.hasFeature(feature.Shares) && env.now/(20*second)%2 == 0 {
				tick.Headroom, tick.Exhausted = 60, env.now/second%5 >= 3
			}
		}
		batch = append(batch, proposal{&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: tick}}, nil})
	}
	batch = append(batch, env.assignments()...)
	if len(batch) == 0 {
		return
	}
	slices.SortStableFunc(batch, func(a, b proposal) int { return commandRank(a.command) - commandRank(b.command) })
	header := fsm.Header{Level: 1, Term: env.leader.term, Now: now}
	env.commit(header, batch, sendReplies)
	if len(env.leader.inbox) > 0 {
		env.flushSoon()
	}
}

// stateTime returns the time with which the leader stamps entries. It is the state machine's time
// at the start of the term plus the time since then, and never comes from a wall clock.
func (env *simEnv) stateTime() int64 { return env.leader.baseTime + env.now - env.leader.termStart }

// timeoutGraceCutoff returns the value for Tick.SpareBefore. A tick does not time out the attempts
// that were due up to that time, because they fell due while there was no leader. It returns 0 in
// the first term, and once the current term has lasted for sessionTTL.
func (env *simEnv) timeoutGraceCutoff(now int64) int64 {
	if now < env.leader.baseTime+sessionTTL && env.leader.term > 1 {
		return env.leader.baseTime
	}
	return 0
}

// assignments returns the commands that the dispatcher adds to an entry. They sometimes ask for the
// wrong number of tasks.
func (env *simEnv) assignments() (add []proposal) {
	for s := range env.table.Sessions() {
		if s.Pull || (!env.faultsOver && env.chance(env.cfg.skipAssignRate)) {
			continue
		}
		n := env.table.Assignable(s.ID, s.Slots) + env.table.Reserved(s.ID)
		if env.chance(0.2) {
			n = env.rng.IntN(s.Slots + 2)
		}
		if n == 0 && !env.table.CanStartTarget(s.ID) {
			continue
		}
		session := s.ID
		c := &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: uint32(n)}}}
		add = append(add, proposal{c, func(r fsm.Result) { env.deliver(session, r.Tasks) }})
	}
	return add
}

// deliver sends assignments to the worker process that holds the session.
func (env *simEnv) deliver(session uint64, tasks []*fsm.Task) {
	s := env.table.Session(session)
	if s == nil {
		return
	}
	if w := env.workersByName[s.Worker]; w != nil && len(tasks) > 0 {
		boot := s.Boot
		env.send(func() { w.receive(boot, tasks) })
	}
}

// crashLeader kills the leader. The entry that it was about to write is either committed, lost, or
// committed too late, with the old term in the next leader's log.
func (env *simEnv) crashLeader() {
	l := &env.leader
	if !l.up {
		return
	}
	env.cover["leader died"]++
	switch env.rng.IntN(3) {
	case 0:
		env.flush(false)
	case 1:
		if len(l.inbox) == 0 {
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{}}}, nil)
		}
		header := fsm.Header{Level: 1, Term: l.term, Now: env.stateTime()}
		l.term++
		env.commit(header, l.inbox, false)
	}
	l.up, l.inbox = false, nil
	gap := env.rng.Int64N(2 * second)
	if env.chance(0.1) {
		gap = env.rng.Int64N(40 * second)
	}
	if (env.cfg.schedules || env.hasApps()) && env.chance(0.2) { // long enough for fire times to become misfires
		gap = misfireThreshold + env.rng.Int64N(14*second)
	}
	env.after(gap, env.elect)
}

func seconds(d int64) float64 { return float64(d) / float64(second) }
