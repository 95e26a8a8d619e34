package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestEveryRetryKeepsTheLimitOfAFanOut(t *testing.T) {
	for name, retry := range map[string]*fsmpb.Command{
		"the caller":     retryCmd(1),
		"children by id": retryCmd(6, 5, 4, 3, 2),
		"dead letters":   retryDeadCmd(new(fsmpb.RetryDead)),
		"a filter":       sweepCmd(&fsmpb.Sweep{Action: uint32(SweepRetry), What: &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}}}),
	} {
		t.Run(name, func(t *testing.T) {
			w := workflowTest{newTestMachine(t), t} // the fan-out fails at level 4, and is retried after the upgrade
			w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: 4}), finalizeCmd(4), openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: 9}))
			w.suspend(w.submit(&fsmpb.TaskSpec{}), fanOutCalls(5, 2, &fsmpb.TaskSpec{})...)
			for _, id := range []uint64{2, 3, 4, 5, 6, 1} {
				w.failPermanently(id)
			}
			w.raiseLevel()
			w.apply(retry, assignCmd(1, 9))
			for child := uint64(2); child <= 6; child++ {
				checkMachine(t, w.m)
				if child+2 <= 6 {
					w.startAttempt(child + 1)
					w.wantState(child+2, Scheduled)
				}
				w.succeed(child, "")
			}
		})
	}
}

func TestChildInheritsOrderPositionOfItsCaller(t *testing.T) {
	w, keyed := newWorkflowTest(t), &fsmpb.TaskSpec{ConcurrencyKey: "k"}
	w.setQueueSettings(DefaultQueue, &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))})
	first := w.submit(keyed)
	second := w.submit(keyed)
	child := uint64(3)
	behind := func(id, want uint64) {
		t.Helper()
		checkMachine(t, w.m)
		if w.m.WaitsBehind(w.task(id)) != want {
			t.Fatalf("task %d waits behind task %d, want %d (S27)", id, w.m.WaitsBehind(w.task(id)), want)
		}
	}
	w.suspend(first, fanOutCalls(1, 0, keyed)...)
	w.failPermanently(child)
	w.failPermanently(first)
	w.startAttempt(second)
	w.do(retryCmd(child, first))
	behind(child, second)
	w.succeed(second, "")
	w.suspend(first)
	behind(child, 0)

	w.setQueueSettings("other", &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))})
	later := w.submit(&fsmpb.TaskSpec{Queue: "other", ConcurrencyKey: "k"})
	w.do(changeCmd(&fsmpb.Change{Queue: new("other")}, child))
	behind(later, child)
	w.do(changeCmd(&fsmpb.Change{Queue: new("other")}, first))
	behind(later, first)
	behind(child, 0)
}

func TestASignalByKeyReachesTheVersionThatWaits(t *testing.T) {
	w := newWorkflowTest(t)
	version := &fsmpb.TaskSpec{UniqueKey: "u", Replace: true}
	older := w.submit(version)
	w.suspend(older, signalWait("approve", 0))
	newer := w.submit(version)
	send := func(name, request string, to uint64, want Outcome) {
		t.Helper()
		if r := w.do(signalCmd(&fsmpb.Signal{UniqueKey: "u", Name: name, RequestId: request})); r.IDs[0] != to || r.Outcome != want {
			t.Errorf("%s %s: %v by task %v, want %v by task %d", name, request, r.Outcome, r.IDs, want, to)
		}
	}
	send("note", "", newer, Accepted)
	send("approve", "1", older, Accepted)
	w.succeed(older, "")
	send("approve", "1", older, Duplicate)
	send("approve", "2", newer, Accepted)
}

func TestASignalByKeyReachesATaskThatHasReleasedIt(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{UniqueKey: "u", UniqueUntilStart: true})
	w.startAttempt(id)
	if r := w.do(signalCmd(&fsmpb.Signal{UniqueKey: "u", Name: "go"})); r.Outcome != Accepted || r.IDs[0] != id {
		t.Errorf("%v by task %v", r.Outcome, r.IDs)
	}
}

func TestTheChildOfAReplacedWorkflowIsNotRetried(t *testing.T) {
	w := newWorkflowTest(t)
	version := &fsmpb.TaskSpec{UniqueKey: "u", Replace: true}
	w.suspend(w.submit(version), fanOutCalls(1, 0, &fsmpb.TaskSpec{})...)
	w.failPermanently(2)
	w.failPermanently(1)
	w.submit(version)
	w.apply(retryCmd(2), retryDeadCmd(new(fsmpb.RetryDead)))
	w.wantState(2, Dead)
}

func TestABulkRetryKeepsTheOrderInAFullQueue(t *testing.T) {
	for _, retry := range []*fsmpb.Command{
		retryDeadCmd(new(fsmpb.RetryDead)),
		sweepCmd(&fsmpb.Sweep{Action: uint32(SweepRetry), What: &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}}}),
	} {
		w := newWorkflowTest(t)
		w.setQueueSettings(DefaultQueue, &fsmpb.QueueSettings{Ordered: new(uint32(Ordered)), MaxBytes: new(uint64(10))})
		for _, size := range []int{6, 6, 1} {
			w.failPermanently(w.submit(&fsmpb.TaskSpec{ConcurrencyKey: "k", Payload: make([]byte, size)}))
		}
		var forecast DeadForecast
		w.m.ForecastDead(new(fsmpb.RetryDead), &forecast, 9)
		if forecast.Retried != 1 {
			t.Errorf("the forecast is %d tasks, want 1", forecast.Retried)
		}
		w.do(retry)
		w.wantState(1, Ready)
		w.wantState(3, Dead)
	}
}

func TestABulkRetryLeavesChildrenToTheirCaller(t *testing.T) {
	for _, retry := range []*fsmpb.Command{
		retryDeadCmd(new(fsmpb.RetryDead)),
		sweepCmd(&fsmpb.Sweep{Action: uint32(SweepRetry), What: &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}}}),
	} {
		w := newWorkflowTest(t)
		w.suspend(w.submit(&fsmpb.TaskSpec{}), fanOutCalls(2, 1, &fsmpb.TaskSpec{})...)
		for child := uint64(2); child <= 3; child++ {
			w.suspend(child, fanOutCalls(1, 1, &fsmpb.TaskSpec{})...)
			w.failPermanently(child + 2)
			w.failPermanently(child)
		}
		w.failPermanently(1)
		w.do(retry)
		w.suspend(1)
		for child := uint64(2); child <= 3; child++ {
			w.wantState(5, Dead)
			w.suspend(child)
			w.succeed(child+2, "")
			w.succeed(child, "")
		}
		w.succeed(1, "")
	}
}

func TestABulkRetryChangesChildrenWithoutStartingThem(t *testing.T) {
	w := workflowTest{newTestMachine(t), t}
	w.raiseLevel()
	queues := []*fsmpb.QueueWeight{{Queue: DefaultQueue, Weight: 1}, {Queue: "other", Weight: 1}}
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: 9, Queues: queues}))
	w.setQueueSettings("other", &fsmpb.QueueSettings{Ordered: new(uint32(OrderedStrictly))})
	keyed := &fsmpb.TaskSpec{ConcurrencyKey: "k", Payload: []byte("p")}
	w.suspend(w.submit(keyed), fanOutCalls(1, 0, keyed)...)
	w.failPermanently(2)
	w.failPermanently(1)
	change := &fsmpb.Change{Queue: new("other"), MaxAttempts: new(uint32(1)), Delay: new(int64(Minute))}
	w.do(sweepCmd(&fsmpb.Sweep{Action: uint32(SweepRetry), Change: change, What: &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}}}))
	checkMachine(t, w.m)
	w.advance(Minute)
	w.wantState(2, Dead)
	w.suspend(1)
	w.succeed(2, "")
	if w.task(2).Queue != "other" || w.task(2).MaxAttempts != 1 {
		t.Errorf("the child has the options %+v", w.task(2).Options)
	}
	checkMachine(t, w.m)
}
