package clustersim

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/checker"
)

// Handlers hold queues and concurrency keys, and an operator pauses queues until a given time.
// Nobody resumes a queue, so the tasks finish only if the leader ends all of these by itself (L1).
// The checker's model checks that no task starts meanwhile (S9).

const (
	pauseOperator = 60 // the client number, for newSubmitter, of the operator who pauses queues
	maxHoldTime   = 3 * time.Second
)

// stateTime returns the time of the last entry that the leader has applied. ok is false if there is
// no leader, or if the cluster is below a feature level.
func (env *simEnv) stateTime(level uint16) (now int64, ok bool) {
	n := env.leaderNode()
	if n == nil {
		return 0, false
	}
	_, _ = n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { // ok stays false after a failure
		_, _, now = m.Position()
		ok = m.FeatureLevel() >= level
	})
	return now, ok
}

// mayHold reports whether handlers currently hold queues and keys.
func (env *simEnv) mayHold() bool {
	if !env.swarm.holds || env.faultsOver.Load() {
		return false
	}
	_, ok := env.stateTime(feature.Holds)
	return ok
}

// pauseQueues periodically pauses a queue for a few seconds, until the faults stop.
func (c *submitter) pauseQueues(ctx context.Context) {
	for sleep(ctx, c.randomDuration(c.rng, 30*time.Second)) == nil && !c.faultsOver.Load() {
		if now, ok := c.stateTime(feature.TimedPauses); ok {
			c.proposeUntilApplied(ctx, pauseCommand([]string{"a", "b"}[c.rng.IntN(2)], now+int64(c.randomDuration(c.rng, 8*time.Second))))
		}
	}
}

func pauseCommand(queue string, until int64) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Paused: new(true), ResumeAt: until}}}
}

// coverHolds records the coverage of an entry's holds and pauses.
func (j *journal) coverHolds(e cluster.AppliedEntry, commands []*fsmpb.Command) {
	for i, c := range commands {
		for k, f := range c.GetFail().GetItems() {
			if outcomes := e.Done.Results[i].Outcomes; f.Hold != 0 && k < len(outcomes) && outcomes[k] == fsm.Accepted {
				j.env.reached(map[fsm.HoldScope]string{fsm.HoldQueue: "queue held", fsm.HoldKey: "key held"}[fsm.HoldScope(f.Hold)])
			}
		}
	}
	for _, v := range e.Done.Events {
		if v.Kind == fsm.QueueChanged && commands[v.Command].GetTick() != nil {
			j.env.reached("pause ended by itself")
		}
	}
}

const (
	// idleHoldTime is the length of the holds and the pause in checkWakeUps.
	idleHoldTime = time.Second
	// wakeUpTimeout allows for a cluster clock that runs at half speed to correct itself, and for
	// the slowest disks and networks.
	wakeUpTimeout = 2*idleHoldTime + 2*time.Second
)

// checkWakeUps checks that an idle leader assigns a waiting task when a hold or a pause ends. Under
// load, any other entry would hide a lost wake-up.
func (env *simEnv) checkWakeUps() {
	for _, scope := range []fsm.HoldScope{fsm.HoldQueue, fsm.HoldKey, fsm.HoldNothing} {
		n := env.leaderNode()
		if n == nil {
			return
		}
		if err := env.checkWakeUp(n, scope); err != nil { // for example because the leader has changed
			env.log.Info("failed to check a wake-up", "err", err)
			return
		}
		env.reached("woken in an idle cluster")
	}
}

// checkWakeUp checks the end of a hold, or with HoldNothing of a pause, in a queue of its own. It
// returns an error only if it could not set up the situation.
func (env *simEnv) checkWakeUp(n *cluster.Node, scope fsm.HoldScope) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	name := fmt.Sprint("idle-", int(scope))
	stream, err := n.Attach(ctx, leader.Hello{Worker: name, Boot: name, Queues: []fsm.QueueWeight{{Queue: name, Weight: 1}}, Slots: 1, TTL: time.Minute})
	if err != nil {
		return fmt.Errorf("attach: %w", err)
	}
	defer stream.Close()
	var specs []*fsmpb.TaskSpec
	for _, id := range []string{name + "-first", name + "-second"} {
		specs = append(specs, &fsmpb.TaskSpec{Queue: name, Kind: "k", ConcurrencyKey: "x", RequestId: id})
		env.journal.recordCall(checker.Op{Client: name, Kind: "submit", Request: id, Call: nowNanos(), Return: nowNanos(), Outcome: checker.Maybe})
	}
	if _, _, err := n.Propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}}); err != nil {
		return fmt.Errorf("submit: %w", err)
	}
	first, err := nextAssignment(ctx, stream)
	if err != nil {
		return err
	}
	snooze := &fsmpb.Failure{Task: first.ID, Fence: first.Fence, Snooze: true, RetryAfter: int64(idleHoldTime), Hold: uint32(scope)}
	var commands []*fsmpb.Command
	if scope == fsm.HoldNothing {
		commands = append(commands, pauseCommand(name, n.Now()+int64(idleHoldTime)))
	}
	commands = append(commands,
		&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: name, Boot: name, Items: []*fsmpb.Failure{snooze}}}},
		// The end of the snooze would cause a tick of its own.
		&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{first.ID}}}})
	for _, c := range commands {
		if _, _, err := n.Propose(ctx, c); err != nil {
			return fmt.Errorf("stop the queue: %w", err)
		}
	}
	waitCtx, stopWaiting := context.WithTimeout(ctx, wakeUpTimeout)
	defer stopWaiting()
	if _, err := nextAssignment(waitCtx, stream); err != nil {
		if waitCtx.Err() != nil && env.leaderNode() == n {
			env.failf("no task of the queue %s has started within %v of a hold or pause of %v (L1)", name, wakeUpTimeout, idleHoldTime)
		}
		return err
	}
	return stream.Goodbye(ctx)
}

// nextAssignment waits for the next task of a stream.
func nextAssignment(ctx context.Context, s *leader.Stream) (*fsm.Task, error) {
	for {
		d, err := s.Next(ctx)
		if err != nil {
			return nil, fmt.Errorf("wait for a task: %w", err)
		}
		if len(d.Assignments) > 0 {
			return d.Assignments[0], nil
		}
	}
}
