package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

var forecastQueues = []string{"a", "b", "c"}

// newForecastTest returns a state with random dependencies, workflows, keys, batches and limits.
func newForecastTest(t *testing.T, rng *rand.Rand) workflowTest {
	w := workflowTest{newTestMachine(t), t}
	w.raiseLevel()
	var weights []*fsmpb.QueueWeight
	for _, name := range forecastQueues {
		weights = append(weights, &fsmpb.QueueWeight{Queue: name, Weight: 1})
	}
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Supervises: true, Slots: MaxSlots, Queues: weights}))
	w.setQueueSettings("b", &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))})
	randomSpec := func() *fsmpb.TaskSpec {
		spec := &fsmpb.TaskSpec{Queue: forecastQueues[rng.IntN(3)], Kind: fmt.Sprint(rng.IntN(2)), ConcurrencyKey: []string{"", "k"}[rng.IntN(2)]}
		if rng.IntN(4) == 0 {
			spec.Delay = 1000 * Minute
		}
		return spec
	}
	for range 40 {
		tasks := slices.Collect(w.m.TasksBefore(0))
		switch n := rng.IntN(10); {
		case n < 4 || len(tasks) == 0:
			spec := randomSpec()
			spec.UniqueKey = []string{"", "", "u"}[rng.IntN(3)]
			spec.AfterRun = rng.IntN(4) == 0
			for range rng.IntN(3) * min(len(tasks), 1) {
				spec.After = append(spec.After, tasks[rng.IntN(len(tasks))].ID)
			}
			if rng.IntN(6) == 0 {
				spec.OnDead = []*fsmpb.TaskSpec{{Queue: "callbacks"}}
			}
			w.do(submitCmd(spec))
		case n == 4:
			batch := submitCmd(randomSpec(), randomSpec())
			batch.GetSubmit().Batch = &fsmpb.BatchSpec{FollowUp: []*fsmpb.TaskSpec{{Queue: "callbacks"}}}
			w.do(batch)
		case n == 5:
			w.do(cancelCmd("", tasks[rng.IntN(len(tasks))].ID))
		default:
			for _, t := range w.do(assignCmd(w.m.SessionOf("w01").ID, 1)).Tasks {
				failure := &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Error: "no", Permanent: true}
				if rng.IntN(2) == 0 {
					call := &fsmpb.Park{Kind: uint32(StepCall), Name: fmt.Sprint(t.Fence), Call: randomSpec()}
					failure = &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: []*fsmpb.Park{call}}}
				}
				w.do(failCmd("w01", failure))
			}
		}
	}
	w.setQueueSettings("c", &fsmpb.QueueSettings{MaxTasks: new(uint64(w.m.Count(&fsmpb.TaskFilter{Queue: "c", States: []uint32{uint32(Scheduled), uint32(Ready)}}) + 2))})
	return w
}

// A forecast reports exactly the tasks that its bulk operation then cancels, retries, moves or submits.
func TestAForecastAgreesWithItsOperation(t *testing.T) {
	waiting, failed := []uint32{uint32(Scheduled), uint32(Ready)}, []uint32{uint32(Dead), uint32(Cancelled)}
	relations, skips := make(map[Relation]int), make(map[Outcome]int)
	for seed := range uint64(400) {
		rng := rand.New(rand.NewPCG(seed, 0))
		w := newForecastTest(t, rng)
		operation := []*fsmpb.Sweep{
			{What: &fsmpb.TaskFilter{States: waiting}},
			{What: &fsmpb.TaskFilter{States: waiting}, Kill: true},
			{What: &fsmpb.TaskFilter{States: failed}, Action: uint32(SweepRetry), Dependents: true},
			{What: &fsmpb.TaskFilter{States: waiting}, Action: uint32(SweepUpdate), Change: &fsmpb.Change{Queue: new("c")}},
		}[seed%4]
		operation.What.Queue, operation.What.Kind = forecastQueues[rng.IntN(2)], []string{"", "0"}[rng.IntN(2)]
		before, hash := slices.Collect(w.m.TasksBefore(0)), w.m.Hash()

		f := &Forecast{Operation: operation, IDs: w.m.MatchingIDs(operation.What)}
		relationOf, callbacks := make(map[uint64]Relation), 0
		for done := false; !done; {
			done = w.m.ContinueForecast(f, 3, func(e Effect) {
				relations[e.Relation]++
				switch {
				case e.Outcome != Accepted:
					skips[e.Outcome]++
				case e.Relation == Callback:
					callbacks++
				default:
					relationOf[e.Task.ID] = e.Relation
				}
			})
		}
		if w.m.Hash() != hash {
			t.Fatalf("seed %d: the forecast has changed the state", seed)
		}

		w.do(sweepCmd(operation))
		if got := len(slices.Collect(w.m.TasksBefore(0))) - len(before); got != callbacks {
			t.Errorf("seed %d: %d callbacks were submitted, and %d forecast", seed, got, callbacks)
		}
		for _, old := range before {
			now := w.task(old.ID)
			isChanged := now.Generation != old.Generation || now.Queue != old.Queue || now.State.Terminal() != old.State.Terminal()
			relation, isForecast := relationOf[old.ID]
			// A retried workflow retries its child tasks only when it starts.
			isDeferred := operation.Dependents && old.IsChild() && isForecast
			if want := isForecast && relation != Caller && relation != Released; isChanged != want && !isDeferred {
				t.Errorf("seed %d: task %d went from %v to %v, and its forecast was %t (relation %d)", seed, old.ID, old.State, now.State, isForecast, relation)
			}
		}
		if !f.IsIrreversible {
			checkUndo(t, w, before, relationOf, seed)
		}
	}
	if len(relations) != int(Awaited) || len(skips) < 5 {
		t.Errorf("the seeds have reached only the relations %v and the outcomes %v", relations, skips)
	}
}

// checkUndo retries the tasks that a reversible cancellation has selected, and compares all tasks with their
// earlier records.
func checkUndo(t *testing.T, w workflowTest, before []*Task, relationOf map[uint64]Relation, seed uint64) {
	t.Helper()
	retry := new(fsmpb.Retry)
	for _, old := range slices.Backward(before) {
		if relation, ok := relationOf[old.ID]; ok && relation == Matched {
			retry.Tasks = append(retry.Tasks, old.ID)
		}
	}
	retry.Dependents = true
	for range retry.Tasks { // a selected task may have to wait for a dependent of another one
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: retry}})
	}
	for _, old := range before {
		if now := w.task(old.ID); now.State != old.State || now.IsBlocked() != old.IsBlocked() || max(now.EligibleAt, w.now) != max(old.EligibleAt, w.now) {
			t.Errorf("seed %d: after the undo, task %d is %v with the start %d, want %v with %d", seed, old.ID, now.State, now.EligibleAt, old.State, old.EligibleAt)
		}
	}
}

func TestAForecastKnowsTheChildThatItsSagaAwaits(t *testing.T) {
	for _, ids := range [][]uint64{{1}, {1, 2}} {
		w, parent, child := newSagaWithChild(t, "step")
		got := make(map[uint64]Relation)
		w.m.ContinueForecast(&Forecast{Operation: new(fsmpb.Sweep), IDs: ids}, 10, func(e Effect) { got[e.Task.ID] = e.Relation })
		if want := map[uint64]Relation{parent: Matched, child: Awaited}; !maps.Equal(got, want) {
			t.Errorf("the forecast for %v is %v, want %v", ids, got, want)
		}
	}
}
