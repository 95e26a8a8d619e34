package fsm

import (
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// play lets the events, separated by spaces, happen to a task.
func (w workflowTest) play(id uint64, events string) {
	w.t.Helper()
	for event := range strings.FieldsSeq(events) {
		t := w.task(id)
		switch event {
		case "start":
			w.advance(Minute) // any backoff
			w.startAttempt(id)
		case "crash":
			w.do(expireCmd(t.Session))
			w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Compensates: true, Supervises: true, Slots: MaxSlots}))
		case "release":
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Release{Release: &fsmpb.Release{Worker: "w01", Boot: "a", Items: []*fsmpb.Handback{{Task: id, Fence: t.Fence}}}}})
		case "fail", "die":
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: t.Fence, Error: "declined", Permanent: event == "die"}))
		case "drain":
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: t.Session, Draining: true}}})
		case "hang":
			w.advance(t.Timeout)
		case "wait":
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: []*fsmpb.Park{signalWait("review", 0)}}}))
		case "backoff":
			backoff := &fsmpb.Park{Kind: uint32(StepBackoff), Name: "ship", Patience: Second}
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: []*fsmpb.Park{backoff}}}))
		case "step":
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w01", Boot: "a", Items: []*fsmpb.StepDone{{Task: id, Fence: t.Fence, Name: "pack"}}}}})
		case "restart":
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: t.Fence, Restart: new(fsmpb.Restart)}))
		case "cancel":
			w.do(cancelCmd("", id))
		case "saga":
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: []*fsmpb.Park{sagaWait(), signalWait("review", 0)}}}))
		case "cancel-all":
			w.do(sweepCmd(&fsmpb.Sweep{What: new(fsmpb.TaskFilter)}))
		case "cancel-parent":
			w.do(cancelCmd("", t.Extras.Follows))
		case "kill-parent":
			w.do(killCmd("", t.Extras.Follows))
		case "give-up", "lose-race": // the parent's handler cancels the call
			parent := w.task(t.Extras.Follows)
			if parent.Steps().Parked {
				w.do(signalCmd(&fsmpb.Signal{Task: parent.ID, Name: "give up"}))
			}
			ship := &fsmpb.Park{Kind: uint32(StepCall), Name: "ship", LetFinish: event == "give-up"}
			suspend := &fsmpb.Suspend{Start: []*fsmpb.Park{sleepWait("after cancelling", 0)}, Cancel: []*fsmpb.Park{ship}}
			w.do(failCmd("w01", &fsmpb.Failure{Task: parent.ID, Fence: w.startAttempt(parent.ID), Suspend: suspend}))
		case "kill":
			w.do(killCmd("", id))
		case "retry":
			w.do(retryCmd(id))
		default:
			w.t.Fatalf("unknown event %q", event)
		}
	}
}

func TestWhenACompensatingRunRepeatsSteps(t *testing.T) {
	for events, want := range map[string]bool{
		"crash cancel":                     true,
		"cancel crash":                     true,
		"release cancel":                   true,
		"cancel drain fail":                true,
		"hang fail cancel":                 true,
		"cancel hang fail":                 true,
		"kill crash cancel":                true,
		"kill cancel crash":                true,
		"crash start fail cancel":          true,
		"crash start backoff cancel":       true,
		"crash cancel start backoff":       true,
		"crash cancel start die retry":     true,
		"crash cancel" + manyFailedRepeats: true,

		"fail cancel":                   false,
		"cancel release":                false,
		"cancel fail":                   false,
		"kill cancel fail":              false,
		"crash start wait cancel":       false,
		"cancel fail start crash":       false,
		"crash cancel start die cancel": false,
		"crash cancel kill cancel":      false,
	} {
		t.Run(Clip(events, 40), func(t *testing.T) {
			w := newSagaTest(t)
			id := w.submit(&fsmpb.TaskSpec{MaxAttempts: new(uint32(100)), BackoffMax: new(int64(Second)), Timeout: new(int64(5 * Second))})
			w.suspendInSaga(id)
			w.play(id, "start "+events)
			if got := w.task(id); !got.IsCompensating() || got.CutOff != want {
				t.Errorf("got compensating %t, cut off %t; want true, %t", got.IsCompensating(), got.CutOff, want)
			}
		})
	}
}

// manyFailedRepeats are more attempts than a task's record lists.
var manyFailedRepeats = strings.Repeat(" start fail", KeepEnded+1)

// newSagaWithChild returns a saga that waits for the child task "ship", to which the events have happened.
func newSagaWithChild(t *testing.T, events string) (w workflowTest, parent, child uint64) {
	w = newWorkflowTest(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Compensates: true, Supervises: true, Slots: MaxSlots}))
	parent = w.submit(new(fsmpb.TaskSpec))
	w.suspendInSaga(parent, callWait("ship"), signalWait("give up", 0))
	child = parent + 1
	w.play(child, "start "+events)
	return w, parent, child
}

func TestASagaWaitsForAChildThatRunsOrWasCutOff(t *testing.T) {
	for events, want := range map[string]State{
		"cancel-parent":                   Running,
		"give-up":                         Running,
		"give-up cancel-parent":           Running,
		"hang cancel-parent":              Stopping,
		"hang fail cancel-parent":         Scheduled,
		"cancel-parent hang fail":         Scheduled,
		"give-up hang fail":               Scheduled,
		"crash cancel-parent":             Ready,
		"cancel-parent crash":             Ready,
		"cancel-parent release":           Ready,
		"crash start cancel-parent":       Running,
		"crash start fail cancel-parent":  Scheduled,
		"cancel-parent crash start fail":  Scheduled,
		"kill-parent crash cancel-parent": Ready,
		"kill-parent cancel-parent crash": Ready,
		"kill-parent fail cancel-parent":  Ready,
		"crash give-up":                   Running,
		"give-up crash":                   Ready,

		"cancel-all":                           Running,
		"crash cancel-all":                     Ready,
		"give-up cancel-all":                   Running,
		"step cancel-parent":                   Running,
		"step give-up":                         Running,
		"step crash cancel-parent":             Ready,
		"step cancel-parent crash":             Ready,
		"step kill-parent crash cancel-parent": Ready,
	} {
		t.Run(events, func(t *testing.T) {
			w, parent, child := newSagaWithChild(t, events)
			w.wantState(child, want)
			w.wantState(parent, Scheduled)
			if !w.task(child).IsHeldBySession() {
				w.play(child, "start")
			}
			w.do(completeCmd("w01", &fsmpb.Completion{Task: child, Fence: w.task(child).Fence}))
			w.wantState(parent, Ready)
			if ship := w.task(parent).Steps().Find(StepKey{Kind: StepCall, Name: "ship"}); ship == nil || ship.Error != "" {
				t.Errorf("the saga has got %+v, want the child's success", ship)
			}
		})
	}
}

func TestASagaCancelsAChildThatHasLeftItsWorkerOrLostARace(t *testing.T) {
	for events, want := range map[string]string{
		"fail cancel-parent":         "CANCELLED: declined",
		"cancel-parent fail":         "CANCELLED: declined",
		"give-up fail":               "CANCELLED: declined",
		"give-up wait":               "CANCELLED: caller",
		"give-up cancel fail":        ErrorCutOff,
		"lose-race fail":             ErrorCutOff,
		"lose-race crash":            ErrorCutOff,
		"cancel cancel-parent crash": ErrorCutOff,
		"crash cancel-parent cancel": ErrorCutOff,

		"step cancel-parent wait": ErrorHalfDone,
		"step wait cancel-parent": ErrorHalfDone,
		"step wait give-up":       ErrorHalfDone,
		"step fail give-up":       ErrorHalfDone,
		"step wait cancel-all":    ErrorHalfDone,
		"wait cancel-all":         "CANCELLED: cancelled",
		"step lose-race crash":    ErrorCutOff,
		// A repeat ends at the child's first wait, for which the saga might wait forever.
		"crash cancel-parent start wait":             "CANCELLED: caller",
		"crash cancel-parent start restart":          "CANCELLED: caller",
		"kill-parent crash cancel-parent start wait": "CANCELLED: caller",
		"kill-parent cancel-parent crash start wait": "CANCELLED: caller",
	} {
		t.Run(events, func(t *testing.T) {
			w, parent, child := newSagaWithChild(t, events)
			w.wantState(child, Cancelled)
			w.wantState(parent, Ready)
			if ship := w.task(parent).Steps().Find(StepKey{Kind: StepCall, Name: "ship"}); ship.Error != want {
				t.Errorf("the saga has got %q, want %q", ship.Error, want)
			}
		})
	}
}

func TestARetryLetsASparedChildUseItsAttempts(t *testing.T) {
	w, parent, child := newSagaWithChild(t, "give-up kill-parent fail")
	w.do(retryCmd(parent))
	w.startAttempt(parent)
	w.wantState(child, Ready)
	if w.task(child).Spared {
		t.Error("the child would be cancelled after its next attempt")
	}
}

func TestAChildThatIsRepeatedAfterItsLastAttemptHasOneAttempt(t *testing.T) {
	w := newWorkflowTest(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Compensates: true, Supervises: true, Slots: MaxSlots}))
	parent := w.submit(new(fsmpb.TaskSpec))
	ship := callWait("ship")
	ship.Call.MaxAttempts = new(uint32(1))
	w.suspendInSaga(parent, ship)
	child := parent + 1
	w.play(child, "start hang kill-parent cancel-parent crash start fail")
	if got := w.task(child); got.State != Dead || got.Failures != 1 {
		t.Errorf("the child is %v after %d failures, want DEAD after 1", got.State, got.Failures)
	}
}

func TestASagaThatIsStoppedWhileItWaitsForACancelledChildGetsItsSuccess(t *testing.T) {
	for _, events := range []string{"lose-race cancel-parent", "lose-race kill-parent", "give-up kill-parent", "give-up kill-parent cancel-parent"} {
		t.Run(events, func(t *testing.T) {
			w, parent, child := newSagaWithChild(t, events)
			if w.task(parent).State == Ready {
				t.Fatal("the saga compensates beside its child")
			}
			w.do(completeCmd("w01", &fsmpb.Completion{Task: child, Fence: w.task(child).Fence}))
			w.do(cancelCmd("", parent))
			w.wantState(parent, Ready)
			if ship := w.task(parent).Steps().Find(StepKey{Kind: StepCall, Name: "ship"}); ship == nil || ship.Error != "" {
				t.Errorf("the saga has got %+v, want the child's success", ship)
			}
		})
	}
}

func TestAFailedSagaWaitsForTheSagaOfItsChild(t *testing.T) {
	w, parent, child := newSagaWithChild(t, "step saga give-up")
	if got := w.task(child); !got.IsCompensating() || !w.task(parent).Steps().Parked {
		t.Fatalf("the child compensates: %t; the parent is %v", got.IsCompensating(), w.task(parent).State)
	}
	w.play(child, "start")
	w.wantState(parent, Scheduled)
	w.do(completeCmd("w01", &fsmpb.Completion{Task: child, Fence: w.task(child).Fence}))
	w.wantState(child, Cancelled)
	w.wantState(parent, Ready)
}
