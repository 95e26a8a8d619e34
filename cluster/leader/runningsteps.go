package leader

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// Like progress, running steps never enter the log. A new leader has them after each worker's next heartbeat.
const (
	// maxStepsPerAttempt is how many running steps of one attempt are kept: the oldest.
	maxStepsPerAttempt = 16
	// maxRunningSteps bounds those of all workers together.
	maxRunningSteps = 128 << 10
)

// StepReport is a worker's report that an attempt is inside a step's function.
type StepReport struct {
	Task, Fence uint64
	Name        string
	Elapsed     time.Duration
}

// RunningStep is a step that has begun and has not been recorded.
type RunningStep struct {
	Name      string
	StartedAt int64 // Unix nanoseconds of the table's clock
}

// workerSteps is the last report of one worker. It is frozen.
type workerSteps struct {
	byFence map[uint64][]RunningStep
	count   int
}

// SetRunningSteps is Engine.SetRunningSteps for the stream's worker.
func (s *Stream) SetRunningSteps(reports []StepReport) {
	// Without leadership the stream is about to end, and the next heartbeat has the list again.
	_ = s.l.e.SetRunningSteps(context.Background(), s.session.worker, reports)
}

// SetRunningSteps replaces the running steps of a worker, and ignores reports about anything but its present attempts.
// Errors: *NotLeaderError, and a refusal if the worker belongs to another token.
func (e *Engine) SetRunningSteps(ctx context.Context, worker string, reports []StepReport) error {
	l, err := e.activeLeadership()
	if err != nil {
		return err
	}
	now := e.clock.Now()
	e.state.mu.RLock() // until the list is stored, so that it cannot outlast its session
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

// setSteps replaces a worker's running steps. A list for which there is no room only removes the earlier one.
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

// RunningSteps returns the steps that a task's present attempt is running, oldest first; nil if this master does not lead.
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

// isStepRecorded reports whether the result of a reported step, or the failure of that try, has been recorded since.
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
