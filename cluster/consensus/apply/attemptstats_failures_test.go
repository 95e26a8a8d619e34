package apply

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

// TestFailuresAreSampled checks that a storm of failures takes bounded memory, and that the sample
// preserves the total count and the proportions.
func TestFailuresAreSampled(t *testing.T) {
	var x AttemptStats
	for i := range 10_000 {
		x.addFailure(Failure{Error: []string{"early", "late"}[i/5000]})
	}
	counts := make(map[string]uint32)
	for _, f := range x.Failures {
		counts[f.Error] += f.Count
	}
	if len(x.Failures) > maxFailureSamples || counts["early"]+counts["late"] != 10_000 || counts["late"] < 4900 || counts["late"] > 5100 {
		t.Errorf("%d samples stand for %v", len(x.Failures), counts)
	}
}

func TestFailedTriesCountOnce(t *testing.T) {
	options := &fsm.Options{Queue: "shop", Kind: "order"}
	withStep := func(task *fsm.Task, step fsm.Step) *fsm.Task {
		task.EditSteps().Add(step)
		return task
	}
	diedOf := func(message string) *fsm.Task {
		task := taskWithAttempt(options, fsm.Dead, 0, fsm.CauseFailed)
		task.Error, task.Reason = message, fsm.ReasonPermanent
		return task
	}
	try := fsm.Step{Kind: fsm.StepFailure, Name: "charge", Error: "declined", Fence: 1, At: 5}
	call := fsm.Step{Kind: fsm.StepCall, Name: "mail", Error: "DEAD: no mailbox", Task: 7}
	var e attemptCounter
	e.countEvents([]fsm.Event{
		{Kind: fsm.StepRecorded, Fence: 1, Name: "charge", Task: withStep(&fsm.Task{Options: options, Attempt: &fsm.Attempt{Worker: "w"}}, try)},
		{Kind: fsm.TaskFinished, Fence: 1, Task: withStep(diedOf(`step "charge" failed: declined`), try)},
		{Kind: fsm.TaskFinished, Fence: 1, Task: withStep(diedOf("declined"), try)}, // as a saga does
		{Kind: fsm.TaskFinished, Fence: 1, Task: withStep(diedOf("task 7 is DEAD: no mailbox"), call)},
		{Kind: fsm.TaskFinished, Fence: 1, Task: withStep(diedOf("the fallback has a bug"), try)},
	})
	got := e.take()[0]
	want := []Failure{{At: 5, Worker: "w", Error: "declined", Step: "charge", Count: 1}, {At: 1000, Error: "the fallback has a bug", Count: 1}}
	if !slices.Equal(got.Failures, want) || got.PassedOn != 1 {
		t.Errorf("got %+v and %d passed on, want %+v and 1", got.Failures, got.PassedOn, want)
	}
}
