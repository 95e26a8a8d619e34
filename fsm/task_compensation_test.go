package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// newSagaTest is newWorkflowTest with a worker that compensates.
func newSagaTest(t *testing.T) workflowTest {
	w := newWorkflowTest(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Compensates: true, Slots: MaxSlots}))
	return w
}

func sagaWait() *fsmpb.Park { return signalWait(CancellationKey.Name, 0) }

// suspendInSaga lets a task charge a card inside a saga, and then wait.
func (w workflowTest) suspendInSaga(id uint64, waits ...*fsmpb.Park) {
	w.t.Helper()
	w.recordStep(id, "charge")
	w.suspend(id, append(waits, sagaWait())...)
}

func (w workflowTest) wantEnd(id uint64, state State, reason string) {
	w.t.Helper()
	if t := w.task(id); t.State != state || t.Reason != reason {
		w.t.Fatalf("task %d is %v (%s), want %v (%s)", id, t.State, t.Reason, state, reason)
	}
}

func TestEveryCancellationLetsASagaCompensate(t *testing.T) {
	for name, tt := range map[string]struct {
		stop   func(w workflowTest, id uint64)
		state  State
		reason string
	}{
		"by id":     {func(w workflowTest, id uint64) { w.do(cancelCmd("enough", id)) }, Cancelled, "enough"},
		"by filter": {func(w workflowTest, _ uint64) { w.do(sweepCmd(&fsmpb.Sweep{What: new(fsmpb.TaskFilter)})) }, Cancelled, ReasonCancelled},
		"deadline":  {func(w workflowTest, _ uint64) { w.advance(Minute) }, Dead, ReasonDeadline},
		"while it runs": {func(w workflowTest, id uint64) {
			w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"}))
			fence := w.startAttempt(id)
			w.do(cancelCmd("enough", id))
			w.wantState(id, Stopping)
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: fence, Error: "stopped"}))
		}, Cancelled, "enough"},
		"when it is dead": {func(w workflowTest, id uint64) {
			w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"}))
			w.failPermanently(id)
			w.do(cancelCmd("enough", id))
		}, Cancelled, "enough"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSagaTest(t)
			id := w.submit(&fsmpb.TaskSpec{Deadline: Minute})
			w.suspendInSaga(id, signalWait("approve", 0))
			tt.stop(w, id)
			w.wantState(id, Ready)
			if r := w.do(cancelCmd("again", id)); r.Outcomes[0] != Duplicate {
				t.Errorf("a second cancellation: got %v, want DUPLICATE", r.Outcomes)
			}
			if r := w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"})); r.Outcome != AlreadyTerminal {
				t.Errorf("a signal: got %v, want ALREADY_TERMINAL", r.Outcome)
			}
			w.advance(2 * Minute) // compensations have no deadline
			w.recordStep(id, "refund")
			w.succeed(id, "ignored")
			w.wantEnd(id, tt.state, tt.reason)
			if result := w.task(id).Result; result != nil {
				t.Errorf("the task has the result %q", result)
			}
		})
	}
}

func TestOnlyAWorkerThatCompensatesGetsACancelledSaga(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.suspendInSaga(id, signalWait("approve", 0))
	w.do(cancelCmd("", id))
	w.do(assignCmd(1, MaxSlots))
	w.wantState(id, Ready)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Compensates: true, Slots: MaxSlots}))
	w.startAttempt(id)
}

func TestAClosedSagaIsCancelledAtOnce(t *testing.T) {
	w := newSagaTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.suspendInSaga(id) // the saga alone keeps no task suspended
	closing := &fsmpb.Suspend{Start: []*fsmpb.Park{signalWait("review", 0)}, Cancel: []*fsmpb.Park{sagaWait()}}
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Suspend: closing}))
	w.do(cancelCmd("", id))
	w.wantState(id, Cancelled)
}

// The worker reports a saga together with its first step, so the cancellation can come before both.
func TestASagaThatIsReportedAfterTheCancellationCompensates(t *testing.T) {
	w := newSagaTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	fence := w.startAttempt(id)
	w.do(cancelCmd("", id))
	w.do(stepCmd("w01",
		&fsmpb.StepDone{Task: id, Fence: fence, Start: []*fsmpb.Park{sagaWait()}},
		&fsmpb.StepDone{Task: id, Fence: fence, Name: "charge"}))
	w.do(completeCmd("w01", &fsmpb.Completion{Task: id, Fence: fence}))
	w.wantState(id, Ready)
	w.wantHistory(id, "saga (cancelled) charge")
}

func TestACancellationOvertakesWhatNoAttemptHasSeen(t *testing.T) {
	w := newSagaTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "early"}))
	w.suspendInSaga(id, signalWait("approve", 0))
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"}))
	w.do(cancelCmd("", id))
	w.wantHistory(id, "early charge saga (cancelled) approve")
}

func TestChildrenCompensateFirst(t *testing.T) {
	w := newSagaTest(t)
	parent := w.submit(&fsmpb.TaskSpec{})
	w.suspendInSaga(parent, callWait("hotel"), callWait("mail"), sleepWait("limit", Hour))
	hotel, mail := parent+1, parent+2
	w.suspendInSaga(hotel, signalWait("confirm", 0))
	w.suspend(mail, signalWait("sent", 0))
	w.do(cancelCmd("", parent))
	w.wantState(mail, Cancelled)
	w.wantState(parent, Scheduled)
	w.recordStep(hotel, "release")
	w.succeed(hotel, "")
	w.wantEnd(hotel, Cancelled, ReasonCaller)
	w.wantState(parent, Ready)
	w.wantHistory(parent, "charge saga (cancelled) mail! hotel!")
}

func TestACancelledSagaLearnsOfItsChildsLateSuccess(t *testing.T) {
	for name, tt := range map[string]struct {
		stop *fsmpb.Command
		want State
	}{
		"the saga is cancelled":  {cancelCmd("", 1), Succeeded},
		"the saga is killed":     {killCmd("", 1), Succeeded},
		"the child is cancelled": {cancelCmd("", 2), Cancelled},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorkflowTest(t)
			w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Compensates: true, Supervises: true, Slots: MaxSlots}))
			parent := w.submit(&fsmpb.TaskSpec{})
			w.suspendInSaga(parent, callWait("ship"))
			child := parent + 1
			fence := w.startAttempt(child)
			w.do(tt.stop)
			w.do(completeCmd("w01", &fsmpb.Completion{Task: child, Fence: fence}))
			w.wantState(child, tt.want)
			if tt.want == Succeeded {
				w.do(cancelCmd("", parent))
				w.wantState(parent, Ready)
				w.wantHistory(parent, "charge saga (cancelled) ship")
			}
		})
	}
}

func TestAKillRunsNoCompensation(t *testing.T) {
	for name, kill := range map[string]*fsmpb.Command{
		"by id":     killCmd("", 1),
		"by filter": sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Kind: "trip"}, Kill: true}),
	} {
		t.Run(name, func(t *testing.T) {
			w := newSagaTest(t)
			parent := w.submit(&fsmpb.TaskSpec{Kind: "trip"})
			w.suspendInSaga(parent, callWait("hotel"), sleepWait("pause", Second))
			hotel := parent + 1
			w.suspendInSaga(hotel, signalWait("confirm", 0))
			w.advance(Second)
			fence := w.startAttempt(parent)
			w.do(kill)
			w.wantState(parent, Stopping)
			w.do(failCmd("w01", &fsmpb.Failure{Task: parent, Fence: fence, Error: "stopped"}))
			w.wantEnd(parent, Dead, ReasonKilled)
			w.wantEnd(hotel, Cancelled, ReasonCaller)

			w.do(retryCmd(parent))
			w.startAttempt(parent)
			w.wantState(hotel, Ready)
			w.wantHistory(hotel, "charge")
		})
	}
}

func TestCancellingAKilledSagaAlsoCompensatesItsChild(t *testing.T) {
	w := newSagaTest(t)
	parent := w.submit(&fsmpb.TaskSpec{Kind: "trip"})
	w.suspendInSaga(parent, callWait("hotel"))
	hotel := parent + 1
	w.suspendInSaga(hotel, signalWait("confirm", 0))
	w.do(killCmd("", parent))
	w.do(cancelCmd("enough", parent))
	w.wantState(parent, Scheduled)
	w.wantHistory(hotel, "charge saga (cancelled)")

	// The refund fails. Nothing else is left to do, so the child can be retried without its parent.
	w.failPermanently(hotel)
	w.succeed(parent, "")
	w.wantEnd(parent, Cancelled, "enough")
	w.do(retryCmd(hotel))
	w.succeed(hotel, "")
	w.wantEnd(hotel, Cancelled, ReasonCaller)
}

func TestARetryResumesOnlyBeforeTheFirstCompensation(t *testing.T) {
	for name, tt := range map[string]struct {
		run         func(w workflowTest, id uint64)
		retry       *fsmpb.Retry
		history     string
		compensates bool
	}{
		"killed before it ran":   {func(w workflowTest, id uint64) { w.do(killCmd("", id)) }, &fsmpb.Retry{}, "charge", false},
		"with nothing to undo":   {func(w workflowTest, id uint64) { w.succeed(id, "") }, &fsmpb.Retry{}, "charge", false},
		"failed before it began": {workflowTest.failPermanently, &fsmpb.Retry{}, "charge saga (cancelled)", true},
		"refunded":               {refund, &fsmpb.Retry{}, "charge saga (cancelled) refund", true},
		"refunded, from a step":  {refund, &fsmpb.Retry{FromStep: "charge"}, "", false},
		"refunded, from start":   {refund, &fsmpb.Retry{KeepSteps: new(false)}, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSagaTest(t)
			id := w.submit(&fsmpb.TaskSpec{})
			w.suspendInSaga(id, signalWait("approve", 0))
			w.do(cancelCmd("", id))
			tt.run(w, id)
			tt.retry.Tasks = []uint64{id}
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: tt.retry}})
			w.wantState(id, Ready)
			w.wantHistory(id, tt.history)
			if got := w.task(id).IsCompensating(); got != tt.compensates {
				t.Errorf("the retried task compensates: %t, want %t", got, tt.compensates)
			}
		})
	}
}

func refund(w workflowTest, id uint64) {
	w.recordStep(id, "refund")
	w.succeed(id, "")
}

func TestANewPayloadMustChooseItsSteps(t *testing.T) {
	for name, tt := range map[string]struct {
		retry   *fsmpb.Retry
		payload string
		want    Outcome
		history string
	}{
		"no choice":        {&fsmpb.Retry{}, "new", StepsRecorded, "label weigh"},
		"the same payload": {&fsmpb.Retry{}, "old", Accepted, "label weigh"},
		"all":              {&fsmpb.Retry{KeepSteps: new(true)}, "new", Accepted, "label weigh"},
		"none":             {&fsmpb.Retry{KeepSteps: new(false)}, "new", Accepted, ""},
		"some":             {&fsmpb.Retry{FromStep: "weigh"}, "new", Accepted, "label"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorkflowTest(t)
			id := w.submit(&fsmpb.TaskSpec{Payload: []byte("old")})
			w.recordStep(id, "label")
			w.recordStep(id, "weigh")
			w.failPermanently(id)
			tt.retry.Tasks, tt.retry.Change = []uint64{id}, &fsmpb.Change{Payload: []byte(tt.payload)}
			if r := w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: tt.retry}}); r.Outcomes[0] != tt.want {
				t.Errorf("got %v, want %v", r.Outcomes, tt.want)
			}
			w.wantHistory(id, tt.history)
		})
	}
}

func TestASagaGoesOnWhenItsCancelledChildHasStopped(t *testing.T) {
	for name, stop := range map[string]func(w workflowTest, child, fence uint64){
		"its worker reports": func(w workflowTest, child, fence uint64) {
			w.do(failCmd("w01", &fsmpb.Failure{Task: child, Fence: fence, Error: "stopped"}))
		},
		"its grace passes": func(w workflowTest, _, _ uint64) { w.advance(StopGrace) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newSagaTest(t)
			id := w.submit(new(fsmpb.TaskSpec))
			room := &fsmpb.Park{Kind: uint32(StepCall), Name: "room", Call: &fsmpb.TaskSpec{Queue: w.task(id).Queue, Kind: "book"}}
			w.suspendInSaga(id, room, signalWait("limit", 0))
			child := w.task(id).Steps().Calls[0].Task
			childFence := w.startAttempt(child)
			w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "limit"}))
			cancel := &fsmpb.Suspend{Cancel: []*fsmpb.Park{{Kind: uint32(StepCall), Name: "room"}}}
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Suspend: cancel}))
			w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "other"}))
			w.wantState(child, Stopping)
			w.wantState(id, Scheduled)
			stop(w, child, childFence)
			w.wantState(id, Ready)
		})
	}
}

func TestASagaGetsTheResultOfAChildThatItHasCancelledTooLate(t *testing.T) {
	w := newWorkflowTest(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Compensates: true, Supervises: true, Slots: MaxSlots}))
	id := w.submit(new(fsmpb.TaskSpec))
	w.suspendInSaga(id, callWait("flight"), callWait("hotel"), callWait("car"), sleepWait("limit", Hour))
	flight, hotel, car := id+1, id+2, id+3
	hotelFence, carFence := w.startAttempt(hotel), w.startAttempt(car)
	w.failPermanently(flight)
	cancel := &fsmpb.Suspend{Cancel: []*fsmpb.Park{{Kind: uint32(StepCall), Name: "hotel"}, {Kind: uint32(StepCall), Name: "car"}}}
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Suspend: cancel}))
	w.do(completeCmd("w01", &fsmpb.Completion{Task: hotel, Fence: hotelFence}))
	w.wantState(hotel, Succeeded)
	w.wantState(id, Scheduled)
	w.do(failCmd("w01", &fsmpb.Failure{Task: car, Fence: carFence, Error: "stopped"}))
	w.wantState(id, Ready)
	w.wantHistory(id, "charge flight! hotel car! limit?")
}

func TestAKilledChildCompensatesWhenItIsCancelled(t *testing.T) {
	w := newSagaTest(t)
	parent := w.submit(new(fsmpb.TaskSpec))
	w.suspend(parent, callWait("hotel"))
	hotel := parent + 1
	w.suspendInSaga(hotel, signalWait("confirm", 0))
	w.do(killCmd("", parent))
	w.wantEnd(hotel, Cancelled, ReasonCaller)
	w.do(cancelCmd("undo it", hotel))
	refund(w, hotel)
	w.wantEnd(hotel, Cancelled, "undo it")
	if r := w.do(cancelCmd("again", hotel)); r.Outcomes[0] != Duplicate {
		t.Errorf("a second cancellation: got %v, want DUPLICATE", r.Outcomes)
	}
}

func TestACancellationAfterAKillReachesAChildSagaThatIsStillStopping(t *testing.T) {
	w := newSagaTest(t)
	parent := w.submit(new(fsmpb.TaskSpec))
	w.suspendInSaga(parent, callWait("hotel"))
	hotel := parent + 1
	w.suspendInSaga(hotel)
	fence := w.startAttempt(hotel)
	w.do(killCmd("", parent))
	w.do(cancelCmd("", parent))
	w.do(failCmd("w01", &fsmpb.Failure{Task: hotel, Fence: fence, Error: "stopped"}))
	w.wantState(parent, Scheduled)
	w.wantHistory(hotel, "charge saga (cancelled)")
}
