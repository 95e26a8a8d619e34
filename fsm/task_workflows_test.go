package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// workflowTest is a test state machine at the newest level, with one worker that supports steps.
type workflowTest struct {
	*testMachine
	t *testing.T
}

func newWorkflowTest(t *testing.T) workflowTest {
	w := workflowTest{newTestMachine(t), t}
	w.raiseLevel()
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: MaxSlots}))
	return w
}

func (w workflowTest) submit(spec *fsmpb.TaskSpec) uint64 { return w.do(submitCmd(spec)).IDs[0] }

// startAttempt starts all ready tasks, and returns the fence of the given task, which must be
// running then.
func (w workflowTest) startAttempt(id uint64) uint64 {
	w.t.Helper()
	w.now += Millisecond
	w.do(assignCmd(w.m.SessionOf("w01").ID, MaxSlots))
	w.wantState(id, Running)
	return w.task(id).Fence
}

func (w workflowTest) recordStep(id uint64, name string) {
	w.t.Helper()
	if r := w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: w.startAttempt(id), Name: name})); r.Outcomes[0] != Accepted {
		w.t.Fatalf("step %s of task %d: %v", name, id, r.Outcomes)
	}
}

func (w workflowTest) suspend(id uint64, start ...*fsmpb.Park) {
	w.t.Helper()
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Suspend: &fsmpb.Suspend{Start: start}}))
}

func (w workflowTest) failPermanently(id uint64) {
	w.t.Helper()
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Error: "no", Permanent: true}))
}

func (w workflowTest) succeed(id uint64, result string) {
	w.t.Helper()
	w.do(completeCmd("w01", &fsmpb.Completion{Task: id, Fence: w.startAttempt(id), Result: []byte(result)}))
}

func (w workflowTest) wantState(id uint64, want State) {
	w.t.Helper()
	if t := w.task(id); t.State != want {
		w.t.Fatalf("task %d is %v (%s), want %v", id, t.State, t.Reason, want)
	}
}

// wantHistory checks the history that a task's handler sees. want lists the names of its steps,
// with "!" after a failure, and then the names of its open waits, each with "?". It also checks
// that the state survives a snapshot round trip.
func (w workflowTest) wantHistory(id uint64, want string) {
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
	if again := mustRestore(w.t, b); again.Hash() != w.m.Hash() || !bytes.Equal(snapshotBytes(w.t, again), b) {
		w.t.Errorf("the table is another one after a snapshot")
	}
}

func callWait(name string) *fsmpb.Park {
	return &fsmpb.Park{Kind: uint32(StepCall), Name: name, Call: &fsmpb.TaskSpec{Kind: name}}
}

func signalWait(name string, timeout int64) *fsmpb.Park {
	return &fsmpb.Park{Kind: uint32(StepSignal), Name: name, Patience: timeout}
}

func sleepWait(name string, d int64) *fsmpb.Park {
	return &fsmpb.Park{Kind: uint32(StepSleep), Name: name, Patience: d}
}

func retryFromCmd(id uint64, step string) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{id}, FromStep: step}}}
}

func TestAStepOfAStoppingAttemptIsKept(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	fence := w.startAttempt(id)
	w.do(cancelCmd("", id))
	if r := w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Name: "charge"})); r.Outcomes[0] != TaskCancelled {
		t.Errorf("got %v, want the attempt told to stop", r.Outcomes)
	}
	w.advance(StopGrace)
	w.do(retryCmd(id))
	w.wantHistory(id, "charge")
}

// The history orders racing events as the handler saw them, even if no worker was available when
// they happened.
func TestOrderOfArrivals(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{Timeout: new(int64(Hour))})
	w.suspend(id, signalWait("approve", 0), signalWait("reject", 0), sleepWait("deadline", Minute))
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "reject"}))
	w.wantState(id, Ready)
	w.advance(2 * Minute)
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "approve"}))
	w.wantHistory(id, "reject deadline approve")

	w.startAttempt(id)
	w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "unseen"}))
	w.recordStep(id, "mail")
	w.wantHistory(id, "reject deadline approve mail unseen")
	w.suspend(id, signalWait("unseen", 0))
	w.wantState(id, Ready)
}

func TestFanOut(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const children, limit = 10_000, 100
	result := strings.Repeat("r", 200)
	for _, group := range []string{"all", ""} {
		w := newWorkflowTest(t)
		id := w.submit(&fsmpb.TaskSpec{})
		var calls []*fsmpb.Park
		for i := range children {
			calls = append(calls, &fsmpb.Park{Kind: uint32(StepCall), Name: fmt.Sprint(i), Group: group, Limit: limit, Call: &fsmpb.TaskSpec{Retain: new(int64(0))}})
		}
		fence := w.startAttempt(id)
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
		w.advance(Second)
		if w.m.tasks.Len() != 1 {
			t.Errorf("group %q: %d records are left, want the caller's", group, w.m.tasks.Len())
		}
	}
}

// A deployment may change the limit of a fan-out that has partly started. The group keeps its first
// limit.
func TestFanOutWhoseLimitChanges(t *testing.T) {
	group := func(limit uint32, names ...string) (calls []*fsmpb.Park) {
		for _, name := range names {
			calls = append(calls, &fsmpb.Park{Kind: uint32(StepCall), Name: name, Group: "g", Limit: limit, Call: &fsmpb.TaskSpec{}})
		}
		return calls
	}
	for name, start := range map[string]func(w workflowTest, id uint64, limit uint32){
		"in the same attempt": func(w workflowTest, id uint64, limit uint32) {
			w.suspend(id, slices.Concat(group(2, "a", "b", "c"), group(limit, "d", "e", "f", "g"))...)
		},
		"before a retry": func(w workflowTest, id uint64, limit uint32) {
			fence := w.startAttempt(id)
			w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Start: group(2, "a")}))
			w.failPermanently(id + 1)
			w.do(stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Start: group(limit, "b", "c", "d", "e", "f", "g")}))
			w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: fence, Error: "no", Permanent: true}))
			w.do(retryCmd(id))
			w.suspend(id)
		},
		"in a later attempt": func(w workflowTest, id uint64, limit uint32) {
			w.suspend(id, append(group(2, "a", "b", "c"), signalWait("deployed", 0))...)
			w.do(signalCmd(&fsmpb.Signal{Task: id, Name: "deployed"}))
			w.suspend(id, group(limit, "d", "e", "f", "g")...)
		},
	} {
		for _, limit := range []uint32{0, 1, 4} {
			t.Run(fmt.Sprint(name, ", to ", limit), func(t *testing.T) {
				w := newWorkflowTest(t)
				id := w.submit(&fsmpb.TaskSpec{})
				start(w, id, limit)
				for child := id + 1; child <= id+7; child++ {
					w.startAttempt(min(child+1, id+7))
					if child+2 <= id+7 {
						w.wantState(child+2, Scheduled)
					}
					w.succeed(child, "")
				}
				w.wantState(id, Ready)
			})
		}
	}
}

// A queue that retains no tasks still keeps the inputs of a later task, but only while that task
// can read them (S26).
func TestInputsOutliveRetention(t *testing.T) {
	next := []*fsmpb.TaskSpec{{Queue: "later"}}
	for name, setup := range map[string]func(w workflowTest) (inputs []uint64){
		"dependent": func(w workflowTest) []uint64 {
			w.do(submitCmd(&fsmpb.TaskSpec{}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{Queue: "later", AfterItems: []uint32{0, 1}, AfterRun: true}))
			w.succeed(1, "one")
			w.failPermanently(2)
			return []uint64{1, 2}
		},
		"on_success": func(w workflowTest) []uint64 {
			w.succeed(w.submit(&fsmpb.TaskSpec{OnSuccess: next}), "one")
			return []uint64{1}
		},
		"on_dead": func(w workflowTest) []uint64 {
			w.failPermanently(w.submit(&fsmpb.TaskSpec{OnDead: next}))
			return []uint64{1}
		},
		"follow-up": func(w workflowTest) []uint64 {
			w.do(completeCmd("w01", &fsmpb.Completion{Task: 1, Fence: w.startAttempt(w.submit(&fsmpb.TaskSpec{})), FollowUp: next}))
			return []uint64{1}
		},
		"batch": func(w workflowTest) []uint64 {
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{}, {}}, Batch: &fsmpb.BatchSpec{FollowUp: next}}}})
			w.succeed(1, "one")
			w.advance(Minute)
			w.failPermanently(2)
			return []uint64{1, 2}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorkflowTest(t)
			w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(0)), RetainDead: new(int64(Hour))}}))
			want := setup(w)
			reader := w.m.lastTaskID
			w.advance(30 * 24 * Hour)
			if got := slices.Collect(w.task(reader).Inputs(0)); !slices.Equal(got, want) {
				t.Errorf("the inputs are %v, want %v", got, want)
			}
			w.wantHistory(reader, "")
			if w.m.tasks.Len() != len(want)+1 {
				t.Errorf("%d records are left, want all", w.m.tasks.Len())
			}
			w.do(openCmd(&fsmpb.OpenSession{Worker: "w02", Boot: "a", Queues: []*fsmpb.QueueWeight{{Queue: "later", Weight: 1}}}))
			w.do(completeCmd("w02", &fsmpb.Completion{Task: reader, Fence: w.do(assignCmd(2, 1)).Tasks[0].Fence}))
			w.advance(Second)
			if w.m.tasks.Len() != 1 {
				t.Errorf("%d records are left after the reader has succeeded, want its own", w.m.tasks.Len())
			}
		})
	}
}

func TestChildTasksAreRetainedAsLongAsTheirCaller(t *testing.T) {
	for _, retried := range []bool{true, false} {
		w := newWorkflowTest(t)
		w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{RetainDead: new(int64(Minute))}}))
		order := w.submit(&fsmpb.TaskSpec{Retain: new(int64(30 * 24 * Hour))})
		pay, ship := order+1, order+2
		w.suspend(order, callWait("pay"), callWait("ship"))
		w.recordStep(pay, "charge")
		w.suspend(ship, signalWait("packed", 0))
		w.failPermanently(pay)
		w.failPermanently(order)
		w.advance(29 * 24 * Hour)
		w.wantHistory(pay, "charge")
		w.wantState(ship, Cancelled)
		if until := w.m.KeptUntil(w.task(pay)); until != 0 {
			t.Errorf("the called task is kept until %d, want no time", until)
		}
		if retried {
			w.do(retryFromCmd(order, ""))
			w.wantHistory(order, "pay? ship?")
			w.wantHistory(pay, "charge")
			continue
		}
		w.advance(2 * 24 * Hour)
		if w.m.tasks.Len() != 0 {
			t.Errorf("%d records have outlived the caller's", w.m.tasks.Len())
		}
	}
}

func TestAttemptsCountPerStep(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{})
	fail := func() {
		w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Error: "reset"}))
		w.advance(Minute)
	}
	for i := range 6 {
		fail()
		w.recordStep(id, fmt.Sprint(i))
	}
	fail()
	fail()
	w.wantState(id, Ready)
	fail()
	w.wantState(id, Dead)
}

func TestDeadlineAppliesInEveryState(t *testing.T) {
	for name, setup := range map[string]func(w workflowTest){
		"ready":   func(workflowTest) {},
		"running": func(w workflowTest) { w.startAttempt(1) },
		"parked":  func(w workflowTest) { w.suspend(1, signalWait("approve", 0), callWait("pay")) },
		"backoff": func(w workflowTest) {
			w.do(failCmd("w01", &fsmpb.Failure{Task: 1, Fence: w.startAttempt(1), RetryAfter: Hour}))
		},
	} {
		w := newWorkflowTest(t)
		w.submit(&fsmpb.TaskSpec{Deadline: Minute})
		setup(w)
		w.advance(Minute + StopGrace)
		if task := w.task(1); task.State != Dead || task.Reason != ReasonDeadline || w.m.queueStates[DefaultQueue].unfinishedCount() != 0 {
			t.Errorf("%s: the task is %v (%s), want it dead by its deadline, and nothing unfinished", name, task.State, task.Reason)
		}
		w.do(retryCmd(1))
		w.advance(Minute - Second)
		w.wantState(1, Ready)
	}
}

func TestSignalsAndFollowUpsCountTowardsMaxBytes(t *testing.T) {
	w := newWorkflowTest(t)
	w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{MaxBytes: new(uint64(100))}}))
	large := make([]byte, 101)
	if r := w.do(submitCmd(&fsmpb.TaskSpec{OnDead: []*fsmpb.TaskSpec{{Payload: large}}})); r.Outcome != QueueFull {
		t.Errorf("a large follow-up: %v", r.Outcome)
	}
	id := w.submit(&fsmpb.TaskSpec{})
	w.suspend(id, signalWait("approve", 0))
	for _, tt := range []struct {
		name string
		want Outcome
	}{{"other", QueueFull}, {"approve", Accepted}, {"approve", QueueFull}} {
		if r := w.do(signalCmd(&fsmpb.Signal{Task: id, Name: tt.name, Payload: large})); r.Outcome != tt.want {
			t.Errorf("signal %s: %v, want %v", tt.name, r.Outcome, tt.want)
		}
	}
}

func TestChildTasksInheritFromCaller(t *testing.T) {
	w := newWorkflowTest(t)
	id := w.submit(&fsmpb.TaskSpec{Priority: new(int32(7)), Traceparent: []byte("trace"), Labels: []*fsmpb.Label{{Key: "a", Value: "1"}, {Key: "b", Value: "1"}}})
	own, apart := callWait("own"), callWait("apart")
	own.Call.Priority = new(int32(0))
	own.Call.Labels = []*fsmpb.Label{{Key: "b", Value: "2"}}
	apart.NoInherit = true
	w.suspend(id, callWait("plain"), own, apart)
	for i, want := range []string{"7 [{a 1} {b 1}] true", "0 [{a 1} {b 2}] true", "0 [] false"} {
		child := w.task(id + 1 + uint64(i))
		if got := fmt.Sprint(child.Priority, " ", child.Labels(), " ", child.Extras.Trace != nil); got != want {
			t.Errorf("%s has %s, want %s", child.Kind, got, want)
		}
	}
}
