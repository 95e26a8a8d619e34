package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// flows is a table at the newest level with one worker that knows steps.
type flows struct {
	*table
	t *testing.T
}

func newFlows(t *testing.T) flows {
	w := flows{newTable(t), t}
	w.raise()
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: MaxSlots}))
	return w
}

func (w flows) submit(spec *fsmpb.TaskSpec) uint64 { return w.do(submitCmd(spec)).IDs[0] }

// attempt starts all ready tasks, and returns the fence of one that must be running then.
func (w flows) attempt(id uint64) uint64 {
	w.t.Helper()
	w.now += Millisecond
	w.do(assignCmd(1, MaxSlots))
	w.is(id, Running)
	return w.task(id).Fence
}

func (w flows) step(id uint64, name string) {
	w.t.Helper()
	if r := w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: w.attempt(id), Name: name})); r.Outcomes[0] != Accepted {
		w.t.Fatalf("step %s of task %d: %v", name, id, r.Outcomes)
	}
}

func (w flows) suspend(id uint64, start ...*fsmpb.Park) {
	w.t.Helper()
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.attempt(id), Suspend: &fsmpb.Suspend{Start: start}}))
}

func (w flows) die(id uint64) {
	w.t.Helper()
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.attempt(id), Error: "no", Permanent: true}))
}

func (w flows) succeed(id uint64, result string) {
	w.t.Helper()
	w.do(completeCmd("w01", &fsmpb.Completion{Task: id, Fence: w.attempt(id), Result: []byte(result)}))
}

func (w flows) is(id uint64, want State) {
	w.t.Helper()
	if t := w.task(id); t.State != want {
		w.t.Fatalf("task %d is %v (%s), want %v", id, t.State, t.Reason, want)
	}
}

// has compares what a task's handler sees: the names of its steps, with "!" behind a failure, and then
// those of its open waits, with "?".
func (w flows) has(id uint64, want string) {
	w.t.Helper()
	var names []string
	for s := range w.task(id).Steps().InReplayOrder(0) {
		names = append(names, s.Name+strings.Repeat("!", min(len(s.Error), 1)))
	}
	for wait := range w.task(id).Steps().Open() {
		names = append(names, wait.Name+"?")
	}
	if got := strings.Join(names, " "); got != want {
		w.t.Errorf("task %d has %q, want %q", id, got, want)
	}
	b := snapshotBytes(w.t, w.m)
	if again := restored(w.t, b); again.Hash() != w.m.Hash() || !bytes.Equal(snapshotBytes(w.t, again), b) {
		w.t.Errorf("the table is another one after a snapshot")
	}
}

func callOf(name string) *fsmpb.Park {
	return &fsmpb.Park{Kind: uint32(StepCall), Name: name, Call: &fsmpb.TaskSpec{Kind: name}}
}

func signalOf(name string, timeout int64) *fsmpb.Park {
	return &fsmpb.Park{Kind: uint32(StepSignal), Name: name, Patience: timeout}
}

func sleepOf(name string, d int64) *fsmpb.Park {
	return &fsmpb.Park{Kind: uint32(StepSleep), Name: name, Patience: d}
}

func retryFromCmd(id uint64, step string) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{id}, FromStep: step}}}
}

func TestAStepOfAStoppingAttemptIsKept(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{})
	fence := w.attempt(id)
	w.do(cancelCmd("", id))
	if r := w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Name: "charge"})); r.Outcomes[0] != TaskCancelled {
		t.Errorf("got %v, want the attempt told to stop", r.Outcomes)
	}
	w.advance(StopGrace)
	w.do(retryCmd(id))
	w.has(id, "charge")
}

// The history has races as the handler saw them, also if no worker was there in time.
func TestOrderOfArrivals(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{Timeout: new(int64(Hour))})
	w.suspend(id, signalOf("approve", 0), signalOf("reject", 0), sleepOf("deadline", Minute))
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "reject"}))
	w.is(id, Ready)
	w.advance(2 * Minute)
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"}))
	w.has(id, "reject deadline approve")

	w.attempt(id)
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "unseen"}))
	w.step(id, "mail")
	w.has(id, "reject deadline approve mail unseen")
	w.suspend(id, signalOf("unseen", 0))
	w.is(id, Ready)
}

func TestFanOut(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const children, limit = 10_000, 100
	result := strings.Repeat("r", 200)
	for _, group := range []string{"all", ""} {
		w := newFlows(t)
		id := w.submit(&fsmpb.TaskSpec{})
		var calls []*fsmpb.Park
		for i := range children {
			calls = append(calls, &fsmpb.Park{Kind: uint32(StepCall), Name: fmt.Sprint(i), Group: group, Limit: limit, Call: &fsmpb.TaskSpec{Retain: new(int64(0))}})
		}
		fence := w.attempt(id)
		for chunk := range slices.Chunk(calls, 1000) {
			w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Start: chunk}))
		}
		w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: fence, Suspend: &fsmpb.Suspend{}}))
		for len(w.task(id).Steps().Calls) > 0 {
			w.advance(10 * Millisecond)
			got := w.do(assignCmd(1, 2*limit)).Tasks
			if group != "" && len(got) > limit {
				t.Fatalf("%d tasks run at once, want at most %d", len(got), limit)
			}
			var done []*fsmpb.Completion
			for _, task := range got {
				if task.ID == id {
					w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: task.Fence, Suspend: &fsmpb.Suspend{}}))
					continue
				}
				done = append(done, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Result: []byte(result)})
			}
			w.do(completeCmd("w01", done...))
		}
		w.advance(Hour)
		caller := w.task(id)
		if caller.State != Ready || caller.Attempts > 3 || caller.Steps().Size() > MaxStepBytes {
			t.Errorf("group %q: the caller is %v after %d attempts, with %d bytes", group, caller.State, caller.Attempts, caller.Steps().Size())
		}
		for _, s := range caller.Steps().Done {
			if s.Omitted {
				s.Result = w.task(s.Task).Result
			}
			if string(s.Result) != result {
				t.Fatalf("group %q: call %s has the result %q", group, s.Name, s.Result)
			}
		}
		w.succeed(id, "")
		if w.advance(Second); w.m.tasks.Len() != 1 {
			t.Errorf("group %q: %d records are left, want the caller's", group, w.m.tasks.Len())
		}
	}
}

// A deployment may change the limit of a fan-out that is partly started. The group keeps its first limit.
func TestFanOutWhoseLimitChanges(t *testing.T) {
	group := func(limit uint32, names ...string) (calls []*fsmpb.Park) {
		for _, name := range names {
			calls = append(calls, &fsmpb.Park{Kind: uint32(StepCall), Name: name, Group: "g", Limit: limit, Call: &fsmpb.TaskSpec{}})
		}
		return calls
	}
	for name, start := range map[string]func(w flows, id uint64, limit uint32){
		"in the same attempt": func(w flows, id uint64, limit uint32) {
			w.suspend(id, slices.Concat(group(2, "a", "b", "c"), group(limit, "d", "e", "f", "g"))...)
		},
		"before a retry": func(w flows, id uint64, limit uint32) {
			fence := w.attempt(id)
			w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Start: group(2, "a")}))
			w.die(id + 1)
			w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Start: group(limit, "b", "c", "d", "e", "f", "g")}))
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: fence, Error: "no", Permanent: true}))
			w.do(retryCmd(id))
			w.suspend(id)
		},
		"in a later attempt": func(w flows, id uint64, limit uint32) {
			w.suspend(id, append(group(2, "a", "b", "c"), signalOf("deployed", 0))...)
			w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "deployed"}))
			w.suspend(id, group(limit, "d", "e", "f", "g")...)
		},
	} {
		for _, limit := range []uint32{0, 1, 4} {
			t.Run(fmt.Sprint(name, ", to ", limit), func(t *testing.T) {
				w := newFlows(t)
				id := w.submit(&fsmpb.TaskSpec{})
				start(w, id, limit)
				for child := id + 1; child <= id+7; child++ {
					w.attempt(min(child+1, id+7))
					if child+2 <= id+7 {
						w.is(child+2, Scheduled)
					}
					w.succeed(child, "")
				}
				w.is(id, Ready)
			})
		}
	}
}

// A queue that keeps nothing still keeps what a later task can read, and no longer (S26).
func TestInputsOutliveRetention(t *testing.T) {
	next := []*fsmpb.TaskSpec{{Queue: "later"}}
	for name, play := range map[string]func(w flows) (inputs []uint64){
		"dependent": func(w flows) []uint64 {
			w.do(submitCmd(&fsmpb.TaskSpec{}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{Queue: "later", AfterItems: []uint32{0, 1}, AfterRun: true}))
			w.succeed(1, "one")
			w.die(2)
			return []uint64{1, 2}
		},
		"on_success": func(w flows) []uint64 {
			w.succeed(w.submit(&fsmpb.TaskSpec{OnSuccess: next}), "one")
			return []uint64{1}
		},
		"on_dead": func(w flows) []uint64 {
			w.die(w.submit(&fsmpb.TaskSpec{OnDead: next}))
			return []uint64{1}
		},
		"follow-up": func(w flows) []uint64 {
			w.do(completeCmd("w01", &fsmpb.Completion{Task: 1, Fence: w.attempt(w.submit(&fsmpb.TaskSpec{})), FollowUp: next}))
			return []uint64{1}
		},
		"batch": func(w flows) []uint64 {
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{}, {}}, Batch: &fsmpb.BatchSpec{FollowUp: next}}}})
			w.succeed(1, "one")
			w.advance(Minute)
			w.die(2)
			return []uint64{1, 2}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFlows(t)
			w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(0)), RetainDead: new(int64(Hour))}}))
			want := play(w)
			reader := w.m.lastTask
			w.advance(30 * 24 * Hour)
			if got := slices.Collect(w.task(reader).Inputs(0)); !slices.Equal(got, want) {
				t.Errorf("the inputs are %v, want %v", got, want)
			}
			w.has(reader, "")
			if w.m.tasks.Len() != len(want)+1 {
				t.Errorf("%d records are left, want all", w.m.tasks.Len())
			}
			w.do(openCmd(&fsmpb.OpenSession{Worker: "w02", Boot: "a", Queues: []*fsmpb.QueueWeight{{Queue: "later", Weight: 1}}}))
			w.do(completeCmd("w02", &fsmpb.Completion{Task: reader, Fence: w.do(assignCmd(2, 1)).Tasks[0].Fence}))
			if w.advance(Second); w.m.tasks.Len() != 1 {
				t.Errorf("%d records are left after the reader has succeeded, want its own", w.m.tasks.Len())
			}
		})
	}
}

func TestCalledTasksLiveAsLongAsTheirCaller(t *testing.T) {
	for _, retried := range []bool{true, false} {
		w := newFlows(t)
		w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{RetainDead: new(int64(Minute))}}))
		order := w.submit(&fsmpb.TaskSpec{Retain: new(int64(30 * 24 * Hour))})
		pay, ship := order+1, order+2
		w.suspend(order, callOf("pay"), callOf("ship"))
		w.step(pay, "charge")
		w.suspend(ship, signalOf("packed", 0))
		w.die(pay)
		w.die(order)
		w.advance(29 * 24 * Hour)
		w.has(pay, "charge")
		w.is(ship, Cancelled)
		if until := w.m.KeptUntil(w.task(pay)); until != 0 {
			t.Errorf("the called task is kept until %d, want no time", until)
		}
		if retried {
			w.do(retryFromCmd(order, ""))
			w.has(order, "pay? ship?")
			w.has(pay, "charge")
			continue
		}
		if w.advance(2 * 24 * Hour); w.m.tasks.Len() != 0 {
			t.Errorf("%d records have outlived the caller's", w.m.tasks.Len())
		}
	}
}

func TestAttemptsCountPerStep(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{})
	fail := func() {
		w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.attempt(id), Error: "reset"}))
		w.advance(Minute)
	}
	for i := range 6 {
		fail()
		w.step(id, fmt.Sprint(i))
	}
	fail()
	fail()
	w.is(id, Ready)
	fail()
	w.is(id, Dead)
}

func TestDeadlineEndsWhateverATaskDoes(t *testing.T) {
	for name, play := range map[string]func(w flows){
		"ready":   func(flows) {},
		"running": func(w flows) { w.attempt(1) },
		"parked":  func(w flows) { w.suspend(1, signalOf("approve", 0), callOf("pay")) },
		"backoff": func(w flows) { w.do(failCmd("w01", &fsmpb.Failure{Task: 1, Fence: w.attempt(1), RetryAfter: Hour})) },
	} {
		w := newFlows(t)
		w.submit(&fsmpb.TaskSpec{Deadline: Minute})
		play(w)
		w.advance(Minute + StopGrace)
		if task := w.task(1); task.State != Dead || task.Reason != ReasonDeadline || w.m.queueStates[DefaultQueue].unfinished() != 0 {
			t.Errorf("%s: the task is %v (%s), want it dead by its deadline, and nothing unfinished", name, task.State, task.Reason)
		}
		w.do(retryCmd(1))
		w.advance(Minute - Second)
		w.is(1, Ready)
	}
}

func TestSignalsAndFollowUpsCountTowardsMaxBytes(t *testing.T) {
	w := newFlows(t)
	w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{MaxBytes: new(uint64(100))}}))
	large := make([]byte, 101)
	if r := w.do(submitCmd(&fsmpb.TaskSpec{OnDead: []*fsmpb.TaskSpec{{Payload: large}}})); r.Outcome != QueueFull {
		t.Errorf("a large follow-up: %v", r.Outcome)
	}
	id := w.submit(&fsmpb.TaskSpec{})
	w.suspend(id, signalOf("approve", 0))
	for _, tt := range []struct {
		name string
		want Outcome
	}{{"other", QueueFull}, {"approve", Accepted}, {"approve", QueueFull}} {
		if r := w.do(signalCmd(&fsmpb.Signal{Task: id, Name: tt.name, Payload: large})); r.Outcome != tt.want {
			t.Errorf("signal %s: %v, want %v", tt.name, r.Outcome, tt.want)
		}
	}
}

func TestCalledTasksInherit(t *testing.T) {
	w := newFlows(t)
	id := w.submit(&fsmpb.TaskSpec{Priority: new(int32(7)), Traceparent: []byte("trace"), Labels: []*fsmpb.Label{{Key: "a", Value: "1"}, {Key: "b", Value: "1"}}})
	own, apart := callOf("own"), callOf("apart")
	own.Call.Priority, own.Call.Labels = new(int32(0)), []*fsmpb.Label{{Key: "b", Value: "2"}}
	apart.NoInherit = true
	w.suspend(id, callOf("plain"), own, apart)
	for i, want := range []string{"7 [{a 1} {b 1}] true", "0 [{a 1} {b 2}] true", "0 [] false"} {
		child := w.task(id + 1 + uint64(i))
		if got := fmt.Sprint(child.Priority, " ", child.Labels(), " ", child.Extras.Trace != nil); got != want {
			t.Errorf("%s has %s, want %s", child.Kind, got, want)
		}
	}
}
