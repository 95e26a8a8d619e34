package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// An order has called a payment, which has charged the card. However both end and are retried, the same
// payment goes on with its step (S25).
func TestRetryResumesTheCalledTask(t *testing.T) {
	const order, payment = 1, 2
	bothDie := func(w flows) { w.die(payment); w.die(order) }
	for name, tt := range map[string]struct{ end, retry func(w flows) }{
		"the caller":     {bothDie, func(w flows) { w.do(retryCmd(order)) }},
		"caller first":   {bothDie, func(w flows) { w.do(retryCmd(order, payment)) }},
		"called first":   {bothDie, func(w flows) { w.do(retryCmd(payment)); w.do(retryCmd(order)) }},
		"in bulk":        {bothDie, func(w flows) { w.do(retryDeadCmd(&fsmpb.RetryDead{})) }},
		"hours later":    {func(w flows) { w.do(cancelCmd("", order)); w.advance(23 * Hour) }, func(w flows) { w.do(retryCmd(order)) }},
		"killed":         {func(w flows) { w.do(killCmd("", order)); w.advance(StopGrace) }, func(w flows) { w.do(retryCmd(order)) }},
		"while it stops": {func(w flows) { w.do(cancelCmd("", order)) }, func(w flows) { w.do(retryCmd(order)); w.advance(StopGrace) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFlows(t)
			w.submit(&fsmpb.TaskSpec{})
			w.suspend(order, callOf("pay"))
			w.step(payment, "charge")
			tt.end(w)
			tt.retry(w)
			w.suspend(order, callOf("pay"))
			w.has(order, "pay?")
			w.has(payment, "charge")
			w.succeed(payment, "paid")
			w.has(order, "pay")
			if w.m.lastTask != payment {
				t.Errorf("there are %d tasks, want the same two", w.m.lastTask)
			}
		})
	}
}

// Tasks that parked at level 2 go on at level 4, and their retry resumes the called task, too.
func TestCallsOfLevel2GoOn(t *testing.T) {
	w := flows{newTable(t), t}
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: Level}), finalizeCmd(2))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: 8}))
	dead := w.submit(&fsmpb.TaskSpec{})
	w.do(parkCmd("w01", dead, w.attempt(dead), callOf("pay")))
	w.step(dead+1, "charge")
	w.die(dead + 1)
	w.die(dead)
	parked := w.submit(&fsmpb.TaskSpec{})
	w.do(parkCmd("w01", parked, w.attempt(parked), callOf("pay")))
	w.raise()
	w.succeed(parked+1, "paid")
	w.is(parked, Ready)
	w.do(retryCmd(dead))
	w.attempt(dead)
	w.has(dead, "pay?")
	w.has(dead+1, "charge")
	w.succeed(dead+1, "paid")
	w.has(dead, "pay")
}

func TestRetryKeepsAHandledFailure(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.step(id, "charge")
	w.suspend(id, signalOf("approve", Hour))
	w.advance(Hour)
	w.die(id)
	w.do(retryCmd(id))
	w.has(id, "charge") // nothing came of the timeout, so the task waits again

	w.suspend(id, signalOf("approve", Hour))
	w.advance(Hour)
	w.step(id, "refund")
	w.die(id)
	w.do(retryCmd(id))
	w.has(id, "charge approve! refund") // an approval now would ship what is not paid

	w.die(id)
	if r := w.do(retryFromCmd(id, "chrage")); r.Outcomes[0] != NoStep {
		t.Errorf("a retry from a step that is not there: %v", r.Outcomes)
	}
	w.do(retryFromCmd(id, "charge"))
	if w.has(id, ""); w.task(id).Steps().Round != 1 {
		t.Errorf("the round is %d, want new step keys", w.task(id).Steps().Round)
	}
}

// An order has called its shipping, which has called a carrier. Once the order has gone on without them,
// neither is retried, singly or in bulk, unless the retry says so.
func TestAnAbandonedCallIsNotRetried(t *testing.T) {
	const order, shipping, carrier = 1, 2, 3
	for name, goOn := range map[string]func(w flows){
		"refunded":        func(w flows) { w.step(order, "refund"); w.die(order) },
		"about to refund": func(w flows) { w.attempt(order) },
		"succeeded":       func(w flows) { w.succeed(order, "collected in the shop") },
		"trimmed":         func(w flows) { w.succeed(order, "collected in the shop"); w.advance(48 * Hour) },
		"redone":          func(w flows) { w.die(order); w.do(retryFromCmd(order, "ship")) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newFlows(t)
			w.submit(&fsmpb.TaskSpec{})
			w.suspend(order, callOf("ship"))
			w.suspend(shipping, callOf("carry"))
			w.die(carrier)
			w.die(shipping)
			goOn(w)
			if r := w.do(retryCmd(carrier, shipping)); !slices.Equal(r.Outcomes, []Outcome{Abandoned, Abandoned}) {
				t.Errorf("the retries: %v", r.Outcomes)
			}
			w.do(retryDeadCmd(&fsmpb.RetryDead{}))
			w.is(shipping, Dead)
			w.is(carrier, Dead)
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{shipping}, AtOnce: true}}})
			w.is(shipping, Ready)
		})
	}
}

func TestRestartRemembersRequestIDs(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{})
	send := func(name string, n int) Outcome {
		return w.do(signalCmd(&fsmpb.Signal{Task: id, Name: name, RequestId: fmt.Sprint("hook-", n)})).Outcome
	}
	for n := range maxReceipts + 1 {
		send("paid", n)
		w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.attempt(id), Restart: &fsmpb.Restart{Received: []*fsmpb.Amount{{Name: "paid", Amount: 1}}}}))
	}
	w.has(id, "")
	got := []Outcome{send("paid", 1), send("paid", maxReceipts), send("sent", 1), send("paid", 0)}
	if want := []Outcome{Duplicate, Duplicate, Accepted, Accepted}; !slices.Equal(got, want) {
		t.Errorf("the repeats: %v, want %v", got, want)
	}
}

// Calls beside the one that is redone stay, whenever they ended.
func TestRetryFromOneOfManyCalls(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{})
	w.suspend(id, callOf("a"), callOf("b"))
	w.succeed(id+1, "")
	w.suspend(id)
	w.succeed(id+2, "")
	w.step(id, "sum")
	w.die(id)
	w.do(retryFromCmd(id, "a"))
	w.has(id, "b")
}

func TestRestartKeepsUnreceivedSignals(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{Payload: []byte("first")})
	w.step(id, "mail")
	for _, text := range []string{"a", "a", "b"} {
		w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "tick", Payload: []byte(text)}))
	}
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.attempt(id), Restart: &fsmpb.Restart{
		Payload: []byte("second"), Received: []*fsmpb.Amount{{Name: "tick", Amount: 2}},
	}}))
	w.has(id, " tick")
	task := w.task(id)
	input, _ := task.Input()
	if left := task.Steps().Done[1]; string(input) != "second" || left.Index != 0 || string(left.Result) != "b" || task.Steps().Round != 1 {
		t.Errorf("the input is %q in round %d, and the signal %+v", input, task.Steps().Round, left)
	}
}

// A signal that was sent before a restart is older than the restart, although its step comes after it.
func TestRetryFromASignalKeepsTheRestart(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{Payload: []byte("first")})
	w.suspend(id, signalOf("paid", 0))
	paid := signalCmd(&fsmpb.Signal{Task: id, Name: "paid", RequestId: "hook"})
	w.do(paid)
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"}))
	w.step(id, "mail")
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.attempt(id), Restart: &fsmpb.Restart{
		Payload: []byte("second"), Received: []*fsmpb.Amount{{Name: "paid", Amount: 1}},
	}}))
	w.step(id, "ship")
	w.die(id)
	w.do(retryFromCmd(id, "approve"))
	task := w.task(id)
	if input, _ := task.Input(); string(input) != "second" || task.Steps().Has("ship") {
		t.Errorf("the input is %q, and the steps are %+v; want only the restart (S25)", input, task.Steps().Done)
	}
	if got := w.do(paid).Outcome; got != Duplicate {
		t.Errorf("a repeat of the received signal: %v, want %v", got, Duplicate)
	}
}
