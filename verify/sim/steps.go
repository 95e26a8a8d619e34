package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Handlers that record steps and wait without a slot, and signals for them.

const maxSteps = 4 // that a simulated handler records before it only wants to end

func (env *simEnv) hasSteps() bool { return env.cfg.steps && env.atLevel2() }

// recorded is a step of which a worker was told that it is recorded.
type recorded struct {
	name  string
	fence uint64
	round uint32
}

// checkSteps checks that an attempt gets all steps that earlier ones have recorded (S23).
func (env *simEnv) checkSteps(t *fsm.Task) {
	for _, r := range env.recorded[t.ID] {
		found := r.fence >= t.Fence || r.round != t.Steps().Round // the assignment may have been under way for long
		for _, s := range t.Steps().Done {
			found = found || s.Kind == fsm.StepRun && s.Name == r.name
		}
		if !found {
			failf("task %d starts under fence %d without its step %s (S23)", t.ID, t.Fence, r.name)
		}
	}
}

// takeSteps lets an attempt record steps before it ends, or wait instead.
func (o *worker) takeSteps(j *job, t *fsm.Task) {
	o.env.checkSteps(t)
	if o.env.hasSteps() && o.env.has(feature.Workflows) && o.steps && !j.releases() && o.env.chance(0.6) {
		o.runWorkflow(j, t)
		return
	}
	done := len(t.Steps().Done)
	if !o.env.hasSteps() || !o.steps || done >= maxSteps || j.releases() || o.env.chance(0.5) {
		return
	}
	name := fmt.Sprint("s", done)
	if j.verb == "complete" && o.env.chance(0.5) {
		j.verb = "park"
		j.park = &fsmpb.Failure{Park: o.wait(name)}
	}
	o.checkpoint(j, &fsmpb.StepDone{Name: name, Result: fmt.Append(nil, j.fence)}, func() {
		o.env.recorded[j.task] = append(o.env.recorded[j.task], recorded{name, j.fence, t.Steps().Round})
	})
}

// checkpoint sends a step of an attempt soon, and calls acknowledged if it is recorded.
func (o *worker) checkpoint(j *job, step *fsmpb.StepDone, acknowledged func()) {
	step.Task, step.Fence = j.task, j.fence
	c := &fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: o.name, Boot: j.boot, Items: []*fsmpb.StepDone{step}}}}
	o.in(o.env.rng.Int64N(100*millisecond), func() {
		o.ask(c, o.boot(), func(r fsm.Result) {
			if len(r.Outcomes) > 0 && (r.Outcomes[0] == fsm.Accepted || r.Outcomes[0] == fsm.Duplicate) {
				acknowledged()
			}
		})
	})
}

// wait draws what a handler waits for. Without an end only another task is, which ends by itself.
func (o *worker) wait(name string) *fsmpb.Park {
	p := &fsmpb.Park{Kind: uint32(fsm.StepSleep) + o.env.rng.Uint32N(3), Name: name, Patience: o.env.rng.Int64N(4 * second)}
	switch fsm.StepKind(p.Kind) {
	case fsm.StepSignal:
		p.Patience++
	case fsm.StepCall:
		p.Patience, p.Call = 0, &fsmpb.TaskSpec{Queue: o.queues[0], Kind: "k", MaxAttempts: new(uint32(1 + o.env.rng.Uint32N(2)))}
	}
	return p
}

// signal sends something to a task that may wait for it.
func (c *client) signal() *fsmpb.Command {
	s := &fsmpb.Signal{Task: c.some()[0], Name: fmt.Sprint("s", c.env.rng.IntN(maxSteps)), Payload: fmt.Append(nil, c.env.rng.IntN(2))}
	if c.env.has(feature.Workflows) {
		return c.steerWorkflow(s)
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: s}}
}

// countSteps counts what became of tasks that waited.
func (env *simEnv) countSteps(e fsm.Event) {
	env.countWorkflow(e)
	switch {
	case e.Kind == fsm.TaskScheduled && e.Cause == fsm.CauseParked:
		env.cover["parked"]++
	case e.Kind == fsm.TaskReady && e.Cause == fsm.CauseParked:
		env.cover["parked for what was there"]++
	case e.Kind == fsm.TaskFinished && e.Task.Reason == fsm.ReasonCaller:
		env.cover["cancelled with its caller"]++
	case e.Kind == fsm.TaskReady && e.Cause == fsm.CauseNone && len(e.Task.Steps().Done) > 0:
		last := e.Task.Steps().Done[len(e.Task.Steps().Done)-1]
		what := map[fsm.StepKind]string{fsm.StepSleep: "a sleep", fsm.StepSignal: "a signal", fsm.StepCall: "a call"}[last.Kind]
		if what == "" {
			break
		}
		if last.Error != "" {
			what += " that failed"
		}
		env.cover["woken by "+what]++
	}
}
