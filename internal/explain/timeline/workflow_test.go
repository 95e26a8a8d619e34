package timeline

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func atSecond(n int) *timestamppb.Timestamp { return timestamppb.New(time.Unix(1e9+int64(n), 0)) }

func suspension(fence uint64, from, to int) *taskraftv1.EndedAttempt {
	return &taskraftv1.EndedAttempt{Fence: fence, Cause: "parked", StartTime: atSecond(from), EndTime: atSecond(to)}
}

func entryLines(entries []Entry, indent string) (lines []string) {
	for _, e := range entries {
		words := strings.Fields(fmt.Sprint(e.What, " ", e.Name, " ", e.State, " ", e.Took(), " ", e.Why, " ", e.Text))
		lines = append(lines, indent+strings.Join(words, " "))
		lines = append(lines, entryLines(e.Below, indent+"  ")...)
	}
	return lines
}

func TestBuildWorkflow(t *testing.T) {
	type step = taskraftv1.Step
	const (
		run, failure, backoff = taskraftv1.StepKind_STEP_RUN, taskraftv1.StepKind_STEP_FAILURE, taskraftv1.StepKind_STEP_BACKOFF
		signal, repeated      = taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL
		value, answer         = taskraftv1.StepKind_STEP_VALUE, taskraftv1.StepKind_STEP_ANSWER
	)
	approve := &taskraftv1.StepWait{Kind: signal, Name: "approve", Since: atSecond(5)}
	pause := &taskraftv1.StepWait{Kind: backoff, Name: "charge", Since: atSecond(1), Until: atSecond(20)}
	for name, tt := range map[string]struct {
		task *taskraftv1.Task
		want []string
	}{
		"tries are below their step, and suspensions are no attempts": {&taskraftv1.Task{
			State: taskraftv1.TaskState_RUNNING, Attempts: 2, Ended: []*taskraftv1.EndedAttempt{suspension(1, 0, 1)},
			Attempt:      &taskraftv1.Attempt{Number: 2, Fence: 2, StartTime: atSecond(3)},
			RunningSteps: []*taskraftv1.RunningStep{{Name: "ship", StartTime: atSecond(4)}},
			Steps: []*step{
				{Kind: failure, Name: "charge", Error: "down", Fence: 1, Time: atSecond(1)},
				{Kind: backoff, Name: "charge", Since: atSecond(1), Time: atSecond(3)},
				{Kind: run, Name: "charge", Fence: 2, Time: atSecond(4)},
				{Kind: run, Name: "ship (started)", Fence: 2, Time: atSecond(4)},
			},
		}, []string{"submitted 0s", "step charge 4s after 2 tries", "  try 1 failed 1s down", "  try 2 succeeded 1s", "step ship running 6s"}},
		"a step in its backoff": {&taskraftv1.Task{
			State: taskraftv1.TaskState_SCHEDULED, Attempts: 1, Ended: []*taskraftv1.EndedAttempt{suspension(1, 0, 1)},
			ParkedFor: pause, Waits: []*taskraftv1.StepWait{pause},
			Steps: []*step{{Kind: failure, Name: "charge", Error: "down", Fence: 1, Time: atSecond(1)}},
		}, []string{"submitted 0s", "step charge retrying 10s", "  try 1 failed 1s down"}},
		"signals, answers and values": {&taskraftv1.Task{
			State: taskraftv1.TaskState_SCHEDULED, Attempts: 2, Ended: []*taskraftv1.EndedAttempt{suspension(1, 2, 2), suspension(2, 5, 5)},
			EligibleTime: atSecond(0), ParkedFor: approve, Waits: []*taskraftv1.StepWait{approve},
			Steps: []*step{
				{Kind: signal, Name: "note", Time: atSecond(1)},
				{Kind: signal, Name: "add", Time: atSecond(1)},
				{Kind: repeated, Name: "add", Index: 1, RequestId: "r", Since: atSecond(2), Time: atSecond(5)},
				{Kind: answer, Name: "add", RequestId: "r", Error: "sold out", Fence: 2, Time: atSecond(5)},
				{Kind: value, Name: "status", Index: 2, Fence: 2, Time: atSecond(5)},
				{Kind: signal, Name: "aprove", Time: atSecond(7)},
			},
		}, []string{
			"submitted 0s", "waited for a worker 2s",
			"signal note sent 0s no wait was open for it; the handler may have taken it later",
			"signal add received 0s", "signal add received 3s", "  rejected 0s sold out", "published status 0s version 2",
			"signal approve waiting 5s", "signal aprove unread 0s no wait has taken it",
		}},
	} {
		tt.task.SubmitTime, tt.task.Generation = atSecond(0), 1
		got := entryLines(BuildWorkflow(tt.task, Facts{}, atSecond(10).AsTime()).Entries, "")
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestWorkflowWithEvents(t *testing.T) {
	type step = taskraftv1.Step
	type event = taskraftv1.Event
	const (
		run, signal   = taskraftv1.StepKind_STEP_RUN, taskraftv1.StepKind_STEP_SIGNAL
		value, answer = taskraftv1.StepKind_STEP_VALUE, taskraftv1.StepKind_STEP_ANSWER
	)
	seconds := func(n int) *durationpb.Duration { return durationpb.New(time.Duration(n) * time.Second) }
	assigned := func(fence uint64, at int) *event { return &event{Type: "assigned", Fence: fence, Time: atSecond(at)} }
	failed := func(how string, fence uint64, at int, name string, elapsed int) *event {
		return &event{Type: how, Cause: how, Fence: fence, Time: atSecond(at), Step: name, StepElapsed: seconds(elapsed), State: taskraftv1.TaskState_SCHEDULED}
	}
	quick := &step{Kind: run, Name: "quick", Fence: 1, Time: atSecond(3)}
	for name, tt := range map[string]struct {
		steps  []*step
		events []*event
		want   []string
		redo   []string
	}{
		"failed attempts are tries of their step": {
			[]*step{{Kind: run, Name: "book", Fence: 3, Time: atSecond(7)}},
			[]*event{assigned(1, 0), failed("failed", 1, 1, "book", 1), assigned(2, 2), failed("failed", 2, 4, "book", 2), assigned(3, 6)},
			[]string{"step book 7s after 3 tries", "  try 1 failed 1s", "  try 2 failed 2s", "  try 3 succeeded 1s"},
			[]string{"book"},
		},
		"the only step has recorded nothing": {
			nil,
			[]*event{assigned(1, 0), failed("failed", 1, 1, "book", 1)},
			[]string{"step book failed 1s"},
			nil,
		},
		"a timeout in a step, after time outside steps": {
			[]*step{quick},
			[]*event{
				assigned(1, 0),
				{Type: eventStepRecorded, Detail: "quick", Fence: 1, Time: atSecond(3), StepElapsed: seconds(1)},
				failed("timed_out", 1, 9, "hang", 6),
			},
			[]string{"ran outside steps 2s", "step quick 1s", "step hang timed out 6s its attempt ran for 9s"},
			[]string{"quick"},
		},
		"a step that is recorded after the timeout has not failed": {
			[]*step{quick},
			[]*event{assigned(1, 0), failed("timed_out", 1, 9, "quick", 9)},
			[]string{"step quick 3s", "attempt timed out 0s after 9s"},
			[]string{"quick"},
		},
		"values and answers keep their places when starts are guessed": {
			[]*step{
				{Kind: signal, Name: "add", RequestId: "r", Time: atSecond(0)},
				{Kind: value, Name: "status", Fence: 1, Time: atSecond(1)},
				quick,
				{Kind: answer, Name: "add", RequestId: "r", Fence: 1, Time: atSecond(4)},
				{Kind: run, Name: "ship", Fence: 1, Time: atSecond(6)},
			},
			[]*event{assigned(1, 0)},
			[]string{"signal add received 0s", "published status 0s", "step quick 2s", "answered the signal add 0s", "step ship 2s"},
			[]string{"add", "quick", "ship"},
		},
	} {
		task := &taskraftv1.Task{SubmitTime: atSecond(0), EligibleTime: atSecond(0), Generation: 1, Steps: tt.steps}
		entries := BuildWorkflow(task, Facts{Events: tt.events}, atSecond(10).AsTime()).Entries
		entries = slices.DeleteFunc(entries[1:], func(e Entry) bool { return e.Open })
		if diff := cmp.Diff(tt.want, entryLines(entries, "")); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		var redo []string
		for _, e := range entries {
			if e.Redo {
				redo = append(redo, e.Name)
			}
		}
		if !slices.Equal(redo, tt.redo) {
			t.Errorf("%s: a retry can begin at %v, want %v", name, redo, tt.redo)
		}
	}
}

func TestFoldedWorkflowKeepsNotableEntries(t *testing.T) {
	task := &taskraftv1.Task{SubmitTime: atSecond(0), Generation: 1}
	for i := range 20_000 {
		s := &taskraftv1.Step{Kind: taskraftv1.StepKind_STEP_RUN, Name: fmt.Sprint("s", i), Time: atSecond(0)}
		if i >= 19_700 {
			s.Kind, s.Task = taskraftv1.StepKind_STEP_CALL, uint64(i)
		}
		switch i {
		case 5000:
			s.Kind = taskraftv1.StepKind_STEP_FAILURE
			s.Error = "down"
			s.Result = []byte(`{"final":true}`)
		case 19_800:
			s.Error = "DEAD: no mailbox"
		}
		task.Steps = append(task.Steps, s)
	}
	want := []string{
		"submitted 0s", "step s0 0s", "4999 more steps s1 … s4999 0s all succeeded", "step s5000 failed 0s down",
		"14697 more steps s5001 … s19697 0s all succeeded", "step s19698 0s", "step s19699 0s",
		"300 child tasks s19700 … s19999 0s 299 succeeded, 1 failed", "  child task s19800 failed 0s no mailbox", "waits for a worker 0s",
	}
	if diff := cmp.Diff(want, entryLines(BuildWorkflow(task, Facts{}, atSecond(0).AsTime()).Folded(8), "")); diff != "" {
		t.Error(diff)
	}
}
