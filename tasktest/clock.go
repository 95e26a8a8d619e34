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

// pollInterval is how often Advance and SkipWaits read the master's state.
const pollInterval = time.Millisecond

var errNotRunning = errors.New("the master is not running")

// Now returns the master's time, which is ahead of real time by the total that has been skipped.
func (m *Master) Now() time.Time {
	return time.Now().Add(time.Duration(m.clockOffset.Load()))
}

// Advance moves the master's clock forward by d, in almost no real time. Delays, backoffs, sleeps,
// signal timeouts, deadlines, schedules and retention all fall due in order. Whenever a worker can
// run a task, Advance stops skipping until the task has finished or is suspended. It also waits for
// such tasks before it returns.
//
// The real time that handlers take does not count towards d, so waits that add up to exactly d
// expire. Only the master's clock moves. In a handler, time.Now and the timeout of an attempt still
// follow real time.
func (m *Master) Advance(ctx context.Context, d time.Duration) error {
	goal := m.totalAdvanced.Load() + int64(d)
	for {
		o, err := m.observe(ctx)
		switch {
		case err != nil:
		case o.busy:
			err = sleep.For(ctx, pollInterval)
		case m.totalAdvanced.Load() >= goal:
			return nil
		default:
			err = m.advanceClockTo(ctx, o.node, cmp.Or(o.nextDue, math.MaxInt64), goal)
		}
		if err != nil {
			return fmt.Errorf("advance the test master's clock: %w", err)
		}
	}
}

// SkipWaits makes the master skip delays, backoffs and sleeps from now on, whenever no task can
// run. It skips nothing while a task waits for a signal, so that your test can send the signal. To
// let such a wait time out, call [Master.Advance].
func (m *Master) SkipWaits() {
	m.skipLoops.Go(func() {
		for sleep.For(m.closeCtx, pollInterval) == nil {
			if o, err := m.observe(m.closeCtx); err == nil && !o.busy && o.sleeping && !o.awaitingSignal {
				_ = m.advanceClockTo(m.closeCtx, o.node, o.nextDue, math.MaxInt64) // if the master is down, the next poll tries again
			}
		}
	})
}

// clockObservation is a summary of the master's state that determines whether time can be skipped.
type clockObservation struct {
	node         *cluster.Node
	now, nextDue int64 // Unix nanoseconds; nextDue is 0 if nothing will be due
	busy         bool  // a task is running or can start, a timer is due, or a worker is connecting
	// sleeping is true if a task waits for its start time, or if a workflow has a wait that is not
	// for a signal, such as a sleep.
	sleeping       bool
	awaitingSignal bool // a task waits for a signal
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

// addTask updates the observation with the state of one task.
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

// advanceClockTo moves a node's clock forward to target, in Unix nanoseconds, and adds the skipped
// time to m.totalAdvanced. It stops short of target if that total would exceed maxTotalAdvanced.
func (m *Master) advanceClockTo(ctx context.Context, node *cluster.Node, target, maxTotalAdvanced int64) error {
	m.skipMu.Lock()
	defer m.skipMu.Unlock()
	nanos := max(min(target-node.Now(), maxTotalAdvanced-m.totalAdvanced.Load()), 0)
	if err := m.skipLocked(ctx, node, nanos); err != nil {
		return err
	}
	m.totalAdvanced.Add(nanos)
	return nil
}

// restoreClock moves the clock of a restarted node forward to m.Now. After a restart, the node
// knows only the time of its last log entry.
func (m *Master) restoreClock(ctx context.Context, node *cluster.Node) error {
	m.skipMu.Lock()
	defer m.skipMu.Unlock()
	return m.skipLocked(ctx, node, max(m.Now().UnixNano()-node.Now(), 0))
}

// skipLocked moves a node's clock forward by nanos. The caller must hold m.skipMu.
func (m *Master) skipLocked(ctx context.Context, node *cluster.Node, nanos int64) error {
	ahead, err := node.SkipTime(ctx, time.Duration(nanos))
	if err == nil {
		m.clockOffset.Store(int64(ahead))
	}
	return err
}

// earliest returns the earlier of two times, where 0 means no time.
func earliest(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
