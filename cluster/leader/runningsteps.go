package leader

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// Like progress, running steps never enter the log. A new leader learns them from each worker's
// next heartbeat.
const (
	// maxStepsPerAttempt limits the running steps that are stored for one attempt. The oldest ones
	// are kept.
	maxStepsPerAttempt = 16
	// maxRunningSteps limits the running steps of all workers together.
	maxRunningSteps = 128 << 10
)

// StepReport is a worker's report that an attempt is executing a step's function.
type StepReport struct {
	Task, Fence uint64
	Name        string
	Elapsed     time.Duration
}

// RunningStep is a step that has started, and whose result has not been recorded.
type RunningStep struct {
	Name      string
	StartedAt int64 // cluster time, in Unix nanoseconds
}

// workerSteps holds the running steps that one worker reported last. It is immutable.
type workerSteps struct {
	byFence map[uint64][]RunningStep
	count   int
}

// SetRunningSteps calls Engine.SetRunningSteps for the stream's worker.
func (s *Stream) SetRunningSteps(reports []StepReport) {
	// Ignore the error. If leadership was lost, the stream is about to close, and the worker's next
	// heartbeat reports its running steps again.
	_ = s.l.e.SetRunningSteps(context.Background(), s.session.worker, reports)
}

// SetRunningSteps replaces the running steps of a worker. It ignores reports that are not about the
// worker's current attempts. It fails with *NotLeaderError, or with *RejectedError if the worker
// belongs to another token.
func (e *Engine) SetRunningSteps(ctx context.Context, worker string, reports []StepReport) error {
	l, err := e.activeLeadership()
	if err != nil {
		return err
	}
	now := e.clock.Now()
	e.state.mu.RLock() // held until the list is stored, so that the list cannot outlive its session
	defer e.state.mu.RUnlock()
	if err := TokenFromContext(ctx).checkWorkerOwner(e.state.machine, worker); err != nil {
		return err
	}
	steps := workerSteps{byFence: make(map[uint64][]RunningStep)}
	var t *fsm.Task
	for _, r := range reports {
		if len(steps.byFence[r.Fence]) == maxStepsPerAttempt {
			continue
		}
		if t == nil || t.ID != r.Task {
			t, _ = e.state.machine.Task(r.Task)
		}
		if !isAttemptOf(t, worker, r.Fence) || t.Fence == 0 {
			continue
		}
		step := RunningStep{Name: r.Name, StartedAt: max(now-int64(max(r.Elapsed, 0)), t.StartedAt)}
		steps.byFence[r.Fence] = append(steps.byFence[r.Fence], step)
		steps.count++
	}
	l.live.setSteps(worker, steps)
	return nil
}

// setSteps replaces a worker's running steps. If the new list would exceed maxRunningSteps, it only
// removes the old list.
func (v *liveStore) setSteps(worker string, steps workerSteps) {
	v.mu.Lock()
	defer v.mu.Unlock()
	others := int(v.stepCount.Load()) - v.steps[worker].count
	if steps.count == 0 || others+steps.count > maxRunningSteps {
		delete(v.steps, worker)
		v.stepCount.Store(int64(others))
		return
	}
	v.steps[worker] = steps
	v.stepCount.Store(int64(others + steps.count))
}

// RunningSteps returns the steps that a task's current attempt is running, oldest first. It returns
// nil if this master is not the leader.
func (e *Engine) RunningSteps(t *fsm.Task) []RunningStep {
	l := e.leadership.Load()
	if l == nil || l.live.stepCount.Load() == 0 || !l.open.Load() || t.Fence == 0 {
		return nil
	}
	l.live.mu.Lock()
	reported := l.live.steps[t.Worker].byFence[t.Fence]
	l.live.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(reported), func(r RunningStep) bool { return isStepRecorded(t, r) })
}

// isStepRecorded reports whether the task's history already has the result of a running step, or
// the failure of its current try.
func isStepRecorded(t *fsm.Task, r RunningStep) bool {
	s := t.Steps()
	if s.Find(fsm.StepKey{Kind: fsm.StepRun, Name: r.Name}) != nil {
		return true
	}
	for i := len(s.Done) - 1; i >= 0 && s.Done[i].At >= r.StartedAt; i-- {
		if s.Done[i].Kind == fsm.StepFailure && s.Done[i].Name == r.Name {
			return true
		}
	}
	return false
}
