package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// sendWithStart sends a signal named "event" to the digest with the key "ada", which it may start.
func (w workflowTest) sendWithStart(payload string, isAsk bool) Result {
	w.now += Millisecond
	spec := &fsmpb.TaskSpec{Kind: "digest", UniqueKey: "ada", UniqueUntilResolved: true, Payload: []byte("input"), Priority: new(int32(3))}
	signal := &fsmpb.Signal{UniqueKey: "ada", Queue: queueName(""), Kind: &spec.Kind, Name: "event", Payload: []byte(payload), RequestId: payload, Ask: isAsk}
	return w.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}, Signal: signal}}})
}

// succeedAfterReceiving completes a task whose handler has received the first count events.
func (w workflowTest) succeedAfterReceiving(id uint64, count uint32) {
	received := []*fsmpb.ReceivedSignals{{Name: "event", Count: count}}
	w.do(completeCmd("w01", &fsmpb.Completion{Task: id, Fence: w.startAttempt(id), Signals: received}))
	w.wantState(id, Succeeded)
}

func TestARepeatedSignalStartsNoSecondTask(t *testing.T) {
	w := newWorkflowTest(t)
	first := w.sendWithStart("one", false).IDs[0]
	w.sendWithStart("two", false)
	w.succeedAfterReceiving(first, 2)
	for _, repeated := range []string{"one", "two"} {
		if r := w.sendWithStart(repeated, false); r.Outcome != Duplicate || r.IDs[0] != first {
			t.Errorf("the repeat of %q has the result %+v", repeated, r)
		}
	}
}

func TestUnreceivedSignalsStartASuccessor(t *testing.T) {
	w := newWorkflowTest(t)
	first := w.sendWithStart("one", false).IDs[0]
	w.sendWithStart("two", false)
	w.do(signalCmd(&fsmpb.Signal{Task: first, Name: "event", Payload: []byte("plain")}))
	w.sendWithStart("asked", true)
	w.sendWithStart("three", false)
	w.succeedAfterReceiving(first, 1)

	second := w.task(first).SignalSuccessor()
	w.wantHistory(second, "event event")
	next := w.task(second)
	if done := next.Steps().Done; string(done[0].Result) != "two" || string(done[1].Result) != "three" || done[1].Index != 1 {
		t.Errorf("the successor has the signals %+v", done)
	}
	if string(next.Payload) != "input" || next.Priority != 3 || !next.Extras.UntilResolved {
		t.Errorf("the successor has the payload %q and the options %+v", next.Payload, next.Options)
	}
	if r := w.sendWithStart("two", false); r.Outcome != Duplicate || r.IDs[0] != first {
		t.Errorf("a repeated signal: got %v for task %v, want DUPLICATE and its first answer", r.Outcome, r.IDs)
	}
}

func TestEveryChainOfSuccessorsEnds(t *testing.T) {
	for name, tt := range map[string]struct{ reads, wantTasks uint32 }{
		"one signal each": {1, 3},
		"no signal":       {0, 2},
		"all signals":     {3, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorkflowTest(t)
			id := w.sendWithStart("one", false).IDs[0]
			w.sendWithStart("two", false)
			w.sendWithStart("three", false)
			tasks := uint32(0)
			for ; id != 0 && tasks < 10; id = w.task(id).SignalSuccessor() {
				w.succeedAfterReceiving(id, tt.reads)
				tasks++
			}
			if tasks != tt.wantTasks {
				t.Errorf("%d tasks have run, want %d", tasks, tt.wantTasks)
			}
		})
	}
}

func TestSignalWithStartKeepsTheKeyOfATaskThatItHasNotStarted(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{Kind: "digest", UniqueKey: "ada"})
	w.sendWithStart("one", false)
	w.failPermanently(id)
	w.wantHistory(id, "event")
	if r := w.sendWithStart("two", false); r.Outcome != KeyHolderDead {
		t.Errorf("got %v, want KEY_HOLDER_DEAD", r.Outcome)
	}
}
