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
			w := flows{newTable(t), t} // it fails at level 4, and is retried after the upgrade
			w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: 4}), finalizeCmd(4), openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: 9}))
			w.suspend(w.submit(&fsmpb.TaskSpec{}), groupOf(5, 2, &fsmpb.TaskSpec{})...)
			for _, id := range []uint64{2, 3, 4, 5, 6, 1} {
				w.die(id)
			}
			w.raise()
			w.apply(retry, assignCmd(1, 9))
			for child := uint64(2); child <= 6; child++ {
				if check(t, w.m); child+2 <= 6 {
					w.attempt(child + 1)
					w.is(child+2, Scheduled)
				}
				w.succeed(child, "")
			}
		})
	}
}

func TestAChildRunsOnlyInTheTurnOfItsCaller(t *testing.T) {
	w, keyed := newFlows(t), &fsmpb.TaskSpec{ConcurrencyKey: "k"}
	w.set(DefaultQueue, &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))})
	first, second, child := w.submit(keyed), w.submit(keyed), uint64(3)
	behind := func(id, want uint64) {
		t.Helper()
		if check(t, w.m); w.m.WaitsBehind(w.task(id)) != want {
			t.Fatalf("task %d waits behind task %d, want %d (S27)", id, w.m.WaitsBehind(w.task(id)), want)
		}
	}
	w.suspend(first, groupOf(1, 0, keyed)...)
	w.die(child)
	w.die(first)
	w.attempt(second)
	w.do(retryCmd(child, first))
	behind(child, second)
	w.succeed(second, "")
	w.suspend(first)
	behind(child, 0)

	w.set("other", &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))})
	later := w.submit(&fsmpb.TaskSpec{Queue: "other", ConcurrencyKey: "k"})
	w.do(changeCmd(&fsmpb.Change{Queue: new("other")}, child))
	behind(later, child)
	w.do(changeCmd(&fsmpb.Change{Queue: new("other")}, first))
	behind(later, first)
	behind(child, 0)
}

func TestASignalByKeyReachesTheVersionThatWaits(t *testing.T) {
	w, version := newFlows(t), &fsmpb.TaskSpec{UniqueKey: "u", Replace: true}
	older := w.submit(version)
	w.suspend(older, signalOf("approve", 0))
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
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{UniqueKey: "u", UniqueUntilStart: true})
	w.attempt(id)
	if r := w.do(signalCmd(&fsmpb.Signal{UniqueKey: "u", Name: "go"})); r.Outcome != Accepted || r.IDs[0] != id {
		t.Errorf("%v by task %v", r.Outcome, r.IDs)
	}
}

func TestTheChildOfAReplacedWorkflowIsNotRetried(t *testing.T) {
	w, version := newFlows(t), &fsmpb.TaskSpec{UniqueKey: "u", Replace: true}
	w.suspend(w.submit(version), groupOf(1, 0, &fsmpb.TaskSpec{})...)
	w.die(2)
	w.die(1)
	w.submit(version)
	w.apply(retryCmd(2), retryDeadCmd(new(fsmpb.RetryDead)))
	w.is(2, Dead)
}

func TestABulkRetryKeepsTheOrderInAFullQueue(t *testing.T) {
	for _, retry := range []*fsmpb.Command{
		retryDeadCmd(new(fsmpb.RetryDead)),
		sweepCmd(&fsmpb.Sweep{Action: uint32(SweepRetry), What: &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}}}),
	} {
		w := newFlows(t)
		w.set(DefaultQueue, &fsmpb.QueueSettings{Ordered: new(uint32(Ordered)), MaxBytes: new(uint64(10))})
		for _, size := range []int{6, 6, 1} {
			w.die(w.submit(&fsmpb.TaskSpec{ConcurrencyKey: "k", Payload: make([]byte, size)}))
		}
		var forecast DeadForecast
		if w.m.ForecastDead(new(fsmpb.RetryDead), &forecast, 9); forecast.Retried != 1 {
			t.Errorf("the forecast is %d tasks, want 1", forecast.Retried)
		}
		w.do(retry)
		w.is(1, Ready)
		w.is(3, Dead)
	}
}

func TestABulkRetryLeavesChildrenToTheirCaller(t *testing.T) {
	for _, retry := range []*fsmpb.Command{
		retryDeadCmd(new(fsmpb.RetryDead)),
		sweepCmd(&fsmpb.Sweep{Action: uint32(SweepRetry), What: &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}}}),
	} {
		w := newFlows(t)
		w.suspend(w.submit(&fsmpb.TaskSpec{}), groupOf(2, 1, &fsmpb.TaskSpec{})...)
		for child := uint64(2); child <= 3; child++ {
			w.suspend(child, groupOf(1, 1, &fsmpb.TaskSpec{})...)
			w.die(child + 2)
			w.die(child)
		}
		w.die(1)
		w.do(retry)
		w.suspend(1)
		for child := uint64(2); child <= 3; child++ {
			w.is(5, Dead)
			w.suspend(child)
			w.succeed(child+2, "")
			w.succeed(child, "")
		}
		w.succeed(1, "")
	}
}

func TestABulkRetryChangesChildrenWithoutStartingThem(t *testing.T) {
	w := flows{newTable(t), t}
	w.raise()
	queues := []*fsmpb.QueueWeight{{Queue: DefaultQueue, Weight: 1}, {Queue: "other", Weight: 1}}
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: 9, Queues: queues}))
	w.set("other", &fsmpb.QueueSettings{Ordered: new(uint32(OrderedStrictly))})
	keyed := &fsmpb.TaskSpec{ConcurrencyKey: "k", Payload: []byte("p")}
	w.suspend(w.submit(keyed), groupOf(1, 0, keyed)...)
	w.die(2)
	w.die(1)
	change := &fsmpb.Change{Queue: new("other"), MaxAttempts: new(uint32(1)), Delay: new(int64(Minute))}
	w.do(sweepCmd(&fsmpb.Sweep{Action: uint32(SweepRetry), Change: change, What: &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}}}))
	check(t, w.m)
	w.advance(Minute)
	w.is(2, Dead)
	w.suspend(1)
	if w.succeed(2, ""); w.task(2).Queue != "other" || w.task(2).MaxAttempts != 1 {
		t.Errorf("the child has the options %+v", w.task(2).Options)
	}
	check(t, w.m)
}
