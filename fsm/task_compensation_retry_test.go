package fsm

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestRetryDropsTheFailuresOfACompensation(t *testing.T) {
	failure := func(name, result string) *fsmpb.StepDone {
		return &fsmpb.StepDone{Name: name, Error: "no", Result: []byte(result)}
	}
	for name, tt := range map[string]struct {
		steps []*fsmpb.StepDone
		want  string
	}{
		"without steps inside it": {[]*fsmpb.StepDone{failure("release", "compensation")}, "ship! marker refund"},
		"with a step inside it":   {[]*fsmpb.StepDone{failure("call", ""), failure("release", "compensation\x00call")}, "ship! marker refund"},
		"with a fallback": {
			[]*fsmpb.StepDone{failure("call", ""), failure("write", ""), failure("release", "compensation\x00write")},
			"ship! marker call! refund",
		},
		"except for those after an empty name": {
			[]*fsmpb.StepDone{failure("call", ""), {Name: "voucher"}, failure("release", "compensation\x00\x00call")},
			"ship! marker call! voucher refund",
		},
		"that a replay lists only in part": {
			[]*fsmpb.StepDone{
				failure("call", ""), failure("desk", ""), failure("release", "compensation\x00call\x00desk"),
				{Name: "release", Index: 1, Error: "no", Result: []byte("compensation\x00desk")},
			},
			"ship! marker refund",
		},
		"unless it has succeeded since": {
			[]*fsmpb.StepDone{failure("call", ""), failure("release", "compensation\x00call"), {Name: "release"}},
			"ship! marker call! release! release refund",
		},
		"but not those of another step": {[]*fsmpb.StepDone{failure("call", `{"final":true}`)}, "ship! marker call! refund"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSagaTest(t)
			id := w.submit(&fsmpb.TaskSpec{})
			w.startAttempt(id)
			w.sendSteps(id, slices.Concat([]*fsmpb.StepDone{failure("ship", ""), {Name: "marker"}}, tt.steps, []*fsmpb.StepDone{{Name: "refund"}})...)
			w.failPermanently(id)
			w.do(retryCmd(id))
			w.wantHistory(id, tt.want)
		})
	}
}

func TestARetryCanDropAKeptFailureOfACompensation(t *testing.T) {
	const nested = "application/json; nested=1"
	inner := []*fsmpb.StepDone{
		{Name: "order (compensating)"},
		{Name: "earlier", Error: "no"},
		{Name: "unlock"},
		{Name: "call", Error: "no"},
		{Name: "write", Error: "no"},
		{Name: "alert (started)"},
		{Name: "alert", ContentType: nested},
		{Name: "visit", Error: "no"},
	}
	entry := &fsmpb.StepDone{Name: "release", Error: "no", Result: []byte("compensation\x00visit\x00\x00call\x00write")}
	for _, steps := range [][]*fsmpb.StepDone{inner, append(inner, entry)} {
		w := newSagaTest(t)
		id := w.submit(&fsmpb.TaskSpec{})
		w.suspendInSaga(id)
		w.startAttempt(id)
		w.sendSteps(id, steps...)
		w.suspend(id, signalWait("go", 0))
		w.do(killCmd("", id))
		if got, want := KeptFailures(w.task(id)), []string{"call", "write"}; !slices.Equal(got, want) {
			t.Errorf("got the kept failures %q, want %q", got, want)
		}
		retry := retryCmd(id)
		retry.GetRetry().FailedStep = "write"
		w.do(retry)
		w.wantHistory(id, "charge order (compensating) earlier! unlock call! alert (started) alert")
	}
}

// newAbandonedSaga returns a Dead workflow that has reacted to the failure of its child. That child, or its descendant
// at the given depth, has been stopped inside a saga by stop.
func newAbandonedSaga(t *testing.T, depth int, stop func(w workflowTest, id uint64)) (w workflowTest, root, saga uint64) {
	w = newSagaTest(t)
	root = w.submit(&fsmpb.TaskSpec{})
	saga = root
	for range depth {
		w.suspend(saga, callWait("child"))
		saga = w.task(saga).Steps().Calls[0].Task
	}
	w.suspendInSaga(saga)
	stop(w, saga)
	for id := saga - 1; id > root; id-- {
		w.failPermanently(id)
	}
	w.recordStep(root, "refund")
	w.failPermanently(root)
	return w, root, saga
}

func TestAnAbandonedChildIsRetriedOnlyToCompensate(t *testing.T) {
	for name, retry := range map[string]func(w workflowTest, root, saga uint64){
		"by its ID": func(w workflowTest, _, saga uint64) { w.do(retryCmd(saga)) },
		"by filter": func(w workflowTest, _, saga uint64) {
			w.do(sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{First: saga, States: []uint32{uint32(Dead)}}, Action: uint32(SweepRetry)}))
		},
		"with its workflow": func(w workflowTest, root, saga uint64) {
			var forecast []uint64
			f := &Forecast{Operation: &fsmpb.Sweep{Action: uint32(SweepRetry)}, IDs: []uint64{root}, ByID: true}
			w.m.ContinueForecast(f, 100, func(e Effect) { forecast = append(forecast, e.Task.ID) })
			if want := []uint64{root, saga}; !slices.Equal(forecast, want) {
				w.t.Errorf("the forecast has the tasks %v, want %v", forecast, want)
			}
			w.do(retryCmd(root))
			w.wantState(saga, Dead)
			w.failPermanently(root)
		},
	} {
		for depth := 1; depth <= 3; depth++ {
			t.Run(name, func(t *testing.T) {
				w, root, saga := newAbandonedSaga(t, depth, workflowTest.failPermanently)
				retry(w, root, saga)
				w.wantHistory(saga, "charge saga (cancelled)")
				w.recordStep(saga, "refund")
				w.succeed(saga, "ignored")
				w.wantEnd(saga, Cancelled, ReasonCaller)
				for id := root; id < saga; id++ {
					w.wantState(id, Dead)
				}
			})
		}
	}
}

func TestAnAbandonedChildIsNotRetriedFromAStep(t *testing.T) {
	w, _, saga := newAbandonedSaga(t, 1, workflowTest.failPermanently)
	retry := retryCmd(saga)
	retry.GetRetry().FromStep = "charge"
	if got := w.do(retry).Outcomes[0]; got != Abandoned {
		t.Errorf("got %v, want ABANDONED", got)
	}
}

func TestARetryLeavesAKilledChildAlone(t *testing.T) {
	w, root, saga := newAbandonedSaga(t, 1, func(w workflowTest, id uint64) { w.do(killCmd("", id)) })
	if got := w.do(retryCmd(saga)).Outcomes[0]; got != Abandoned {
		t.Errorf("got %v, want ABANDONED", got)
	}
	w.do(retryCmd(root))
	w.startAttempt(root)
	w.wantState(saga, Dead)
}
