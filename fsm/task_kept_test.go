package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// longWorkflow returns a running task whose history is worth keeping. A second worker has the session 2.
func longWorkflow(t *testing.T) (flows, uint64) {
	w := newFlows(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w02", Boot: "a", Steps: true, Slots: 1}))
	id := w.submit(&fsmpb.TaskSpec{})
	for i := range record.CheapReplaySteps {
		w.step(id, fmt.Sprint(i))
	}
	w.suspend(id)
	w.attempt(id)
	return w, id
}

func (w flows) keep(id uint64, signal string) (fence uint64) {
	fence = w.attempt(id)
	start := []*fsmpb.Park{{Kind: uint32(StepSignal), Name: signal}}
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: fence, Suspend: &fsmpb.Suspend{Start: start, Keep: Second}}))
	return fence
}

func (w flows) send(id uint64, name string) {
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{Task: id, Name: name}}})
}

func TestAKeptHandlerGetsItsTaskFirst(t *testing.T) {
	w, id := longWorkflow(t)
	fence := w.keep(id, "a")
	w.send(id, "a")
	w.m = restored(t, snapshotBytes(t, w.m))
	if got := w.do(assignCmd(2, 1)).Tasks; len(got) > 0 || w.m.Reserved(1) != 1 {
		t.Fatalf("the other worker got %d tasks, and %d are reserved", len(got), w.m.Reserved(1))
	}
	w.attempt(id)
	var news strings.Builder
	for s := range w.task(id).Steps().InReplayOrder(w.task(id).ResumedFence()) {
		news.WriteString(s.Name)
	}
	if w.task(id).ResumedFence() != fence || news.String() != "a" {
		t.Errorf("resumes %d with %q, want %d with only the signal", w.task(id).ResumedFence(), news.String(), fence)
	}

	w.keep(id, "b")
	w.send(id, "b")
	w.advance(2 * reserveBase)
	if got := w.do(assignCmd(2, 1)).Tasks; len(got) != 1 || got[0].ResumedFence() != 0 {
		t.Errorf("after the reservation, the other worker got %v, want a replay", got)
	}
}

func TestAKeptHandlerCanAskToBeResumed(t *testing.T) {
	for _, overtakes := range []bool{false, true} {
		w, id := longWorkflow(t)
		ask := stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: w.attempt(id), Resume: true})
		if overtakes {
			w.do(ask)
		}
		fence := w.keep(id, "never")
		if !overtakes {
			w.do(ask)
		}
		w.attempt(id)
		if _, allowed := w.task(id).KeepAdvice(); w.task(id).ResumedFence() != fence || !allowed {
			t.Errorf("overtakes %t: resumes %d, want %d; may keep again: %t", overtakes, w.task(id).ResumedFence(), fence, allowed)
		}
	}
}

// The handler holds a lock that keeps its signals from being sent.
func TestKeepingBacksOffAfterLapses(t *testing.T) {
	w, id := longWorkflow(t)
	lapses := 0
	for i := range 60 {
		name := fmt.Sprint("s", i)
		w.attempt(id)
		if keep, _ := w.task(id).KeepAdvice(); keep > 0 {
			lapses++
			w.keep(id, name)
			w.advance(Second)
			w.attempt(id)
			if _, allowed := w.task(id).KeepAdvice(); allowed {
				t.Fatal("the attempt after a lapse may keep its handler")
			}
		}
		w.suspend(id, &fsmpb.Park{Kind: uint32(StepSignal), Name: name})
		w.send(id, name)
	}
	if lapses != 6 {
		t.Errorf("%d lapses in 60 waits, want 6", lapses)
	}
}
