package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// An order has called a payment, which has charged the card. However the two tasks finish and are
// retried, the same payment task continues, and keeps its step (S25).
func TestRetryResumesTheChildTask(t *testing.T) {
	const order, payment = 1, 2
	bothDie := func(w workflowTest) { w.failPermanently(payment); w.failPermanently(order) }
	for name, tt := range map[string]struct{ end, retry func(w workflowTest) }{
		"the caller":     {bothDie, func(w workflowTest) { w.do(retryCmd(order)) }},
		"caller first":   {bothDie, func(w workflowTest) { w.do(retryCmd(order, payment)) }},
		"called first":   {bothDie, func(w workflowTest) { w.do(retryCmd(payment)); w.do(retryCmd(order)) }},
		"in bulk":        {bothDie, func(w workflowTest) { w.do(retryDeadCmd(&fsmpb.RetryDead{})) }},
		"hours later":    {func(w workflowTest) { w.do(cancelCmd("", order)); w.advance(23 * Hour) }, func(w workflowTest) { w.do(retryCmd(order)) }},
		"killed":         {func(w workflowTest) { w.do(killCmd("", order)); w.advance(StopGrace) }, func(w workflowTest) { w.do(retryCmd(order)) }},
		"while it stops": {func(w workflowTest) { w.do(cancelCmd("", order)) }, func(w workflowTest) { w.do(retryCmd(order)); w.advance(StopGrace) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorkflowTest(t)
			w.submit(&fsmpb.TaskSpec{})
			w.suspend(order, callWait("pay"))
			w.recordStep(payment, "charge")
			tt.end(w)
			tt.retry(w)
			w.suspend(order, callWait("pay"))
			w.wantHistory(order, "pay?")
			w.wantHistory(payment, "charge")
			w.succeed(payment, "paid")
			w.wantHistory(order, "pay")
			if w.m.lastTaskID != payment {
				t.Errorf("there are %d tasks, want the same two", w.m.lastTaskID)
			}
		})
	}
}

// Tasks that parked at level 2 continue after an upgrade, and their retry also resumes the child
// task.
func TestCallsFromLevel2ContinueAfterUpgrade(t *testing.T) {
	w := workflowTest{newTestMachine(t), t}
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: Level}), finalizeCmd(2))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: 8}))
	dead := w.submit(&fsmpb.TaskSpec{})
	w.do(parkCmd("w01", dead, w.startAttempt(dead), callWait("pay")))
	w.recordStep(dead+1, "charge")
	w.failPermanently(dead + 1)
	w.failPermanently(dead)
	parked := w.submit(&fsmpb.TaskSpec{})
	w.do(parkCmd("w01", parked, w.startAttempt(parked), callWait("pay")))
	w.raiseLevel()
	w.succeed(parked+1, "paid")
	w.wantState(parked, Ready)
	w.do(retryCmd(dead))
	w.startAttempt(dead)
	w.wantHistory(dead, "pay?")
	w.wantHistory(dead+1, "charge")
	w.succeed(dead+1, "paid")
	w.wantHistory(dead, "pay")
}

func TestRetryKeepsAHandledFailure(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.recordStep(id, "charge")
	w.suspend(id, signalWait("approve", Hour))
	w.advance(Hour)
	w.failPermanently(id)
	w.do(retryCmd(id))
	w.wantHistory(id, "charge") // no effect followed the timeout, so the task waits again

	w.suspend(id, signalWait("approve", Hour))
	w.advance(Hour)
	w.recordStep(id, "refund")
	w.failPermanently(id)
	w.do(retryCmd(id))
	w.wantHistory(id, "charge approve! refund") // an approval now would ship a refunded order

	w.failPermanently(id)
	if r := w.do(retryFromCmd(id, "chrage")); r.Outcomes[0] != NoStep {
		t.Errorf("a retry from a step that is not there: %v", r.Outcomes)
	}
	w.do(retryFromCmd(id, "charge"))
	w.wantHistory(id, "")
	if w.task(id).Steps().Round != 1 {
		t.Errorf("the round is %d, want new step keys", w.task(id).Steps().Round)
	}
}

// An order has called its shipping, which has called a carrier. Once the order has continued
// without them, neither is retried, individually or in bulk, unless the retry sets AtOnce.
func TestAnAbandonedCallIsNotRetried(t *testing.T) {
	const order, shipping, carrier = 1, 2, 3
	for name, proceed := range map[string]func(w workflowTest){
		"refunded":        func(w workflowTest) { w.recordStep(order, "refund"); w.failPermanently(order) },
		"about to refund": func(w workflowTest) { w.startAttempt(order) },
		"succeeded":       func(w workflowTest) { w.succeed(order, "collected in the shop") },
		"trimmed":         func(w workflowTest) { w.succeed(order, "collected in the shop"); w.advance(48 * Hour) },
		"redone":          func(w workflowTest) { w.failPermanently(order); w.do(retryFromCmd(order, "ship")) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorkflowTest(t)
			w.submit(&fsmpb.TaskSpec{})
			w.suspend(order, callWait("ship"))
			w.suspend(shipping, callWait("carry"))
			w.failPermanently(carrier)
			w.failPermanently(shipping)
			proceed(w)
			if r := w.do(retryCmd(carrier, shipping)); !slices.Equal(r.Outcomes, []Outcome{Abandoned, Abandoned}) {
				t.Errorf("the retries: %v", r.Outcomes)
			}
			w.do(retryDeadCmd(&fsmpb.RetryDead{}))
			w.wantState(shipping, Dead)
			w.wantState(carrier, Dead)
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{shipping}, AtOnce: true}}})
			w.wantState(shipping, Ready)
		})
	}
}

func TestRestartRemembersRequestIDs(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	send := func(name string, n int) Outcome {
		return w.do(signalCmd(&fsmpb.Signal{Task: id, Name: name, RequestId: fmt.Sprint("hook-", n)})).Outcome
	}
	for n := range maxSignalDigests + 1 {
		send("paid", n)
		w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Restart: &fsmpb.Restart{Received: []*fsmpb.Amount{{Name: "paid", Amount: 1}}}}))
	}
	w.wantHistory(id, "")
	got := []Outcome{send("paid", 1), send("paid", maxSignalDigests), send("sent", 1), send("paid", 0)}
	if want := []Outcome{Duplicate, Duplicate, Accepted, Accepted}; !slices.Equal(got, want) {
		t.Errorf("the repeats: %v, want %v", got, want)
	}
}

// Calls that ran concurrently with the repeated call are kept, whenever they finished.
func TestRetryFromOneOfManyCalls(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.suspend(id, callWait("a"), callWait("b"))
	w.succeed(id+1, "")
	w.suspend(id)
	w.succeed(id+2, "")
	w.recordStep(id, "sum")
	w.failPermanently(id)
	w.do(retryFromCmd(id, "a"))
	w.wantHistory(id, "b")
}

func TestRestartKeepsUnreceivedSignals(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{Payload: []byte("first")})
	w.recordStep(id, "mail")
	for _, text := range []string{"a", "a", "b"} {
		w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "tick", Payload: []byte(text)}))
	}
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Restart: &fsmpb.Restart{
		Payload: []byte("second"), Received: []*fsmpb.Amount{{Name: "tick", Amount: 2}},
	}}))
	w.wantHistory(id, " tick")
	task := w.task(id)
	input, _ := task.Input()
	if left := task.Steps().Done[1]; string(input) != "second" || left.Index != 0 || string(left.Result) != "b" || task.Steps().Round != 1 {
		t.Errorf("the input is %q in round %d, and the signal %+v", input, task.Steps().Round, left)
	}
}

// A signal that was sent before a restart is older than the restart, although its step comes after it.
func TestRetryFromASignalKeepsTheRestart(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{Payload: []byte("first")})
	w.suspend(id, signalWait("paid", 0))
	paid := signalCmd(&fsmpb.Signal{Task: id, Name: "paid", RequestId: "hook"})
	w.do(paid)
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"}))
	w.recordStep(id, "mail")
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Restart: &fsmpb.Restart{
		Payload: []byte("second"), Received: []*fsmpb.Amount{{Name: "paid", Amount: 1}},
	}}))
	w.recordStep(id, "ship")
	w.failPermanently(id)
	w.do(retryFromCmd(id, "approve"))
	task := w.task(id)
	if input, _ := task.Input(); string(input) != "second" || task.Steps().Has("ship") {
		t.Errorf("the input is %q, and the steps are %+v; want only the restart (S25)", input, task.Steps().Done)
	}
	if got := w.do(paid).Outcome; got != Duplicate {
		t.Errorf("a repeat of the received signal: %v, want %v", got, Duplicate)
	}
}
