package tasktest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// pollInterval is how often the master's state is read while time is skipped.
const pollInterval = time.Millisecond

var errNotRunning = errors.New("the master is not running")

// Now returns the time of the master, which is ahead of the real time by all that was skipped.
func (m *Master) Now() time.Time {
	return time.Now().Add(time.Duration(m.skipped.Load()))
}

// Advance lets d pass for the master, in next to no real time. Delays, backoffs, sleeps, timeouts of signals, deadlines,
// schedules and retention all fall due in their order. Whenever a worker can run a task, the clock
// waits until it has finished or is suspended. So does Advance before it returns.
//
// The real time that handlers take does not count towards d, so waits that add up to exactly d expire.
// Only the master's clock moves. In a handler, time.Now and the timeout of an attempt keep to the real time.
func (m *Master) Advance(ctx context.Context, d time.Duration) error {
	goal := m.jumped.Load() + int64(d)
	for {
		o, err := m.observe(ctx)
		switch {
		case err != nil:
		case o.busy:
			err = sleep.For(ctx, pollInterval)
		case m.jumped.Load() >= goal:
			return nil
		default:
			err = m.jumpTo(ctx, o.node, cmp.Or(o.nextDue, math.MaxInt64), goal)
		}
		if err != nil {
			return fmt.Errorf("advance the test master's clock: %w", err)
		}
	}
}

// SkipWaits makes the master skip delays, backoffs and sleeps from now on, whenever no task can run. It skips nothing while a
// task waits for a signal, so that your test can send one. To let such a wait time out, call [Master.Advance].
func (m *Master) SkipWaits() {
	m.skipLoops.Go(func() {
		for sleep.For(m.closeCtx, pollInterval) == nil {
			if o, err := m.observe(m.closeCtx); err == nil && !o.busy && o.sleeping && !o.awaitingSignal {
				_ = m.jumpTo(m.closeCtx, o.node, o.nextDue, math.MaxInt64) // a master that is down is asked again
			}
		}
	})
}

// clockObservation is what decides whether time can be skipped.
type clockObservation struct {
	node           *cluster.Node
	now, nextDue   int64 // Unix nanoseconds; nextDue is 0 if nothing will be due
	busy           bool  // something runs or is due
	sleeping       bool  // a task waits for a time
	awaitingSignal bool  // a task waits for a signal
}

func (m *Master) observe(ctx context.Context) (o clockObservation, err error) {
	m.mu.Lock()
	srv, workers := m.srv, m.runningWorkers()
	m.mu.Unlock()
	if srv == nil {
		return o, errNotRunning
	}
	o.node = srv.Node()
	o.now = o.node.Now()
	_, err = o.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(state *fsm.Machine) {
		o.nextDue = state.NextDue()
		for fireTime := range state.SchedulesByTime() {
			o.nextDue = earliest(o.nextDue, max(fireTime, 1))
			break
		}
		o.busy = o.nextDue != 0 && o.nextDue <= o.now
		for _, id := range workers {
			connecting := state.SessionOf(id) == nil
			o.busy = o.busy || connecting
		}
		for t := range state.TasksBefore(0) {
			o.addTask(state, t)
		}
	})
	return o, err
}

// addTask adds a task to an observation.
func (o *clockObservation) addTask(state *fsm.Machine, t *fsm.Task) {
	switch t.State {
	case fsm.Running, fsm.Stopping:
		o.busy = true
	case fsm.Ready:
		o.busy = o.busy || canStart(state, t)
	case fsm.Scheduled:
		o.sleeping = o.sleeping || t.EligibleAt > o.now
		for _, w := range t.Steps().Waits {
			o.awaitingSignal = o.awaitingSignal || w.Kind == fsm.StepSignal
			o.sleeping = o.sleeping || w.Kind != fsm.StepSignal
		}
	}
}

func canStart(state *fsm.Machine, t *fsm.Task) bool {
	_, lacksWorker := state.WaitsForWorker(t)
	return !lacksWorker && state.HeldBy(t) == 0 && state.WaitsBehind(t) == 0
}

// jumpTo moves a node's clock forward to a time, but only until m.jumped has reached goal.
func (m *Master) jumpTo(ctx context.Context, node *cluster.Node, target, goal int64) error {
	m.skipMu.Lock()
	defer m.skipMu.Unlock()
	nanos := max(min(target-node.Now(), goal-m.jumped.Load()), 0)
	if err := m.skipLocked(ctx, node, nanos); err != nil {
		return err
	}
	m.jumped.Add(nanos)
	return nil
}

// restoreClock moves the clock of a restarted node, which knows only the time of its last entry, to the master's time.
func (m *Master) restoreClock(ctx context.Context, node *cluster.Node) error {
	m.skipMu.Lock()
	defer m.skipMu.Unlock()
	return m.skipLocked(ctx, node, max(m.Now().UnixNano()-node.Now(), 0))
}

// skipLocked moves a node's clock forward by some nanoseconds. Called with skipMu held.
func (m *Master) skipLocked(ctx context.Context, node *cluster.Node, nanos int64) error {
	ahead, err := node.SkipTime(ctx, time.Duration(nanos))
	if err == nil {
		m.skipped.Store(int64(ahead))
	}
	return err
}

// earliest returns the earlier of two times, of which 0 is none.
func earliest(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
