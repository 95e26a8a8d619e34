package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file simulates handlers that record steps and wait without a slot, and the signals for them.
// A handler records at most maxSteps steps, and then only tries to finish.

const maxSteps = 4

func (env *simEnv) hasSteps() bool { return env.cfg.steps && env.atLevel2() }

// ackedStep is a step whose recording was acknowledged to a worker.
type ackedStep struct {
	name  string
	fence uint64
	round uint32
}

// checkSteps checks that an attempt receives all the steps that earlier attempts have recorded
// (S23).
func (env *simEnv) checkSteps(t *fsm.Task) {
	for _, r := range env.ackedSteps[t.ID] {
		// The assignment may have been delayed for a long time. It therefore need not have a step
		// of this or a later attempt, or one from the other side of a restart or rewind.
		found := r.fence >= t.Fence || r.round != t.Steps().Round
		for _, s := range t.Steps().Done {
			found = found || (s.Kind == fsm.StepRun && s.Name == r.name)
		}
		if !found {
			failf("task %d starts under fence %d without its step %s (S23)", t.ID, t.Fence, r.name)
		}
	}
}

// runSteps may make an attempt record steps before it finishes, or suspend instead of finishing.
func (w *worker) runSteps(j *job, t *fsm.Task) {
	w.env.checkSteps(t)
	if w.env.hasSteps() && w.env.hasFeature(feature.Workflows) && w.steps && !j.isRelease() && w.env.chance(0.6) {
		w.runWorkflow(j, t)
		return
	}
	done := len(t.Steps().Done)
	if !w.env.hasSteps() || !w.steps || done >= maxSteps || j.isRelease() || w.env.chance(0.5) {
		return
	}
	name := fmt.Sprint("s", done)
	if j.verb == "complete" && w.env.chance(0.5) {
		j.verb = "park"
		j.suspension = &fsmpb.Failure{Park: w.randomWait(name)}
	}
	w.checkpoint(j, &fsmpb.StepDone{Name: name, Result: fmt.Append(nil, j.fence)}, func() {
		w.env.ackedSteps[j.task] = append(w.env.ackedSteps[j.task], ackedStep{name, j.fence, t.Steps().Round})
	})
}

// checkpoint sends an attempt's step after a short delay, and calls acknowledged if the step is
// recorded.
func (w *worker) checkpoint(j *job, step *fsmpb.StepDone, acknowledged func()) {
	step.Task, step.Fence = j.task, j.fence
	c := &fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: w.name, Boot: j.boot, Items: []*fsmpb.StepDone{step}}}}
	w.after(w.env.rng.Int64N(100*millisecond), func() {
		w.sendCommand(c, w.boot(), func(r fsm.Result) {
			if len(r.Outcomes) > 0 && (r.Outcomes[0] == fsm.Accepted || r.Outcomes[0] == fsm.Duplicate) {
				acknowledged()
			}
		})
	})
}

// randomWait returns a wait for a random timer, signal or child task. Only the wait for a child
// task has no timeout, because the child finishes by itself.
func (w *worker) randomWait(name string) *fsmpb.Park {
	p := &fsmpb.Park{Kind: uint32(fsm.StepSleep) + w.env.rng.Uint32N(3), Name: name, Patience: w.env.rng.Int64N(4 * second)}
	switch fsm.StepKind(p.Kind) {
	case fsm.StepSignal:
		p.Patience++
	case fsm.StepCall:
		p.Patience, p.Call = 0, &fsmpb.TaskSpec{Queue: w.queues[0], Kind: "k", MaxAttempts: new(uint32(1 + w.env.rng.Uint32N(2)))}
	}
	return p
}

// signalCommand returns a signal for a task that may wait for it, or another command from
// signalOrControlWorkflow.
func (c *client) signalCommand() *fsmpb.Command {
	s := &fsmpb.Signal{Task: c.randomTaskIDs()[0], Name: fmt.Sprint("s", c.env.rng.IntN(maxSteps)), Payload: fmt.Append(nil, c.env.rng.IntN(2))}
	if c.env.hasFeature(feature.Workflows) {
		return c.signalOrControlWorkflow(s)
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: s}}
}

// coverSteps records the coverage of suspended and woken tasks.
func (env *simEnv) coverSteps(e fsm.Event) {
	env.observeWorkflow(e)
	switch {
	case e.Kind == fsm.TaskScheduled && e.Cause == fsm.CauseParked:
		env.cover["parked"]++
	case e.Kind == fsm.TaskReady && e.Cause == fsm.CauseParked:
		env.cover["parked for what was there"]++
	case e.Kind == fsm.TaskFinished && e.Task.Reason == fsm.ReasonCaller:
		env.cover["cancelled with its caller"]++
	case e.Kind == fsm.TaskReady && e.Cause == fsm.CauseNone && len(e.Task.Steps().Done) > 0:
		last := e.Task.Steps().Done[len(e.Task.Steps().Done)-1]
		cause := map[fsm.StepKind]string{fsm.StepSleep: "a sleep", fsm.StepSignal: "a signal", fsm.StepCall: "a call"}[last.Kind]
		if cause == "" {
			break
		}
		if last.Error != "" {
			cause += " that failed"
		}
		env.cover["woken by "+cause]++
	}
}
