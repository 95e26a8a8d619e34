package sim

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file simulates handlers that publish values and answer requests, and checks the answers.

// publish makes an attempt publish values and answer requests, in any order and possibly twice.
func (w *worker) publish(j *job, t *fsm.Task) {
	env := w.env
	for range env.rng.IntN(3) {
		value := &fsmpb.StepDone{Name: fmt.Sprint("s", env.rng.IntN(2)), Result: fmt.Append(nil, env.rng.IntN(3)), Publish: 1 + env.rng.Uint32N(3), Nested: env.chance(0.2)}
		w.checkpoint(j, value, func() {})
	}
	for _, d := range t.Steps().Done {
		if !d.IsSignal() || d.RequestID == "" || env.chance(0.3) {
			continue
		}
		answer := &fsmpb.StepDone{Name: d.Name, Answers: d.RequestID, Result: fmt.Append(nil, j.fence)}
		if env.chance(0.2) {
			answer.Result, answer.Error = nil, "no"
		}
		answer.Binding = env.hasFeature(feature.Verdicts) && env.chance(0.8)
		w.checkpoint(j, answer, func() {})
	}
}

// checkAnswers checks that a request keeps its first answer, whatever happens to its task (S55).
func (env *simEnv) checkAnswers(e fsm.Event) {
	t := e.Task
	if e.Kind == fsm.TaskTrimmed {
		return
	}
	if e.Kind == fsm.StepRecorded {
		if d := t.Steps().Done[len(t.Steps().Done)-1]; d.Kind == fsm.StepAnswer {
			if env.answers == nil {
				env.answers = make(map[uint64][]fsm.Step)
			}
			env.answers[t.ID] = append(env.answers[t.ID], d)
			env.cover["request answered"]++
		}
	}
	// The task was retried. A retry from a signal's step drops the signals with that name and their
	// answers, so stop expecting those answers.
	if t.Generation > 1 && len(env.answers[t.ID]) > 0 {
		env.answers[t.ID] = slices.DeleteFunc(env.answers[t.ID], func(a fsm.Step) bool {
			return !fsm.HasReceived(t, a.Name, a.RequestID)
		})
	}
	for _, want := range env.answers[t.ID] {
		got, _ := fsm.ValueQuery{Name: want.Name, RequestID: want.RequestID}.Find(t)
		if got == nil || string(got.Result) != string(want.Result) || got.Error != want.Error {
			failf("task %d has lost or changed its answer to the request %s of the signal %s (S55)", t.ID, want.RequestID, want.Name)
		}
	}
}
