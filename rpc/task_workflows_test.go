package rpc_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func suspend(t *testing.T, m *testMaster, a *taskraftv1.Assignment, start ...*taskraftv1.Park) {
	t.Helper()
	resp, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{
		WorkerId: "w1", BootId: "b", Failure: &taskraftv1.Failure{Task: a.GetTask(), Fence: a.GetFence(), Suspend: &taskraftv1.Suspend{Start: start}},
	})
	if err != nil || resp.GetOutcome() != taskraftv1.Outcome_ACCEPTED {
		t.Fatalf("suspend: %v, %v", resp, err)
	}
}

// A shop's token may submit an order, but has no access to the child task that the order calls in
// another queue.
func TestChildTaskBelongsToWorkerToken(t *testing.T) {
	k := startKeyedMaster(t)
	shop := k.dialWithTokenCert(k.createToken("shop", "submit:default"))
	worker := k.dialWithTokenCert(k.createToken("worker", "work:default", "submit:payments"))
	order := submit(t, shop, &spec{})
	a := pullSteps(t, worker, 1)
	call := func(queue string) []*taskraftv1.Park {
		return []*taskraftv1.Park{{Kind: taskraftv1.StepKind_STEP_CALL, Name: queue, Call: &spec{Queue: queue, Payload: []byte("risk 97")}}}
	}
	_, err := worker.StartWaits(t.Context(), &taskraftv1.StartWaitsRequest{WorkerId: "w1", BootId: "b", Task: order, Fence: a.GetFence(), Start: call("other")})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	suspend(t, worker, a, call("payments")...)

	_, err = shop.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: order + 1})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	_, err = shop.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: order + 1, Name: "approve"})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	if _, err := k.KillTask(t.Context(), &taskraftv1.KillTaskRequest{Id: order + 1}); err != nil {
		t.Fatal(err)
	}
	got, err := shop.ListInputs(t.Context(), &taskraftv1.ListInputsRequest{Id: order, Children: []uint64{order + 1, order}})
	if in := got.GetInputs(); err != nil || in[0].GetState() != taskraftv1.TaskState_DEAD || in[0].GetPayload() != nil || in[1].GetUnavailable() != "forbidden" {
		t.Errorf("the shop reads %v, %v; want how the call ended, and nothing else", got, err)
	}

	suspend(t, worker, pullSteps(t, worker, 2), call("other")...)
	if got := taskState(t, k.testMaster, order); got != taskraftv1.TaskState_DEAD {
		t.Errorf("after a call into a forbidden queue the task is %v", got)
	}
}

func TestSignalPermissions(t *testing.T) {
	k := startKeyedMaster(t)
	shop := k.dialWithTokenCert(k.createToken("shop", "submit:default"))
	operator := k.dialWithTokenCert(k.createToken("operator", "operate"))
	approver := k.dialWithTokenCert(k.createToken("approver", "signal:default"))
	other := k.dialWithTokenCert(k.createToken("other", "signal:mail"))
	id := submit(t, shop, &spec{UniqueKey: "order-17"})
	signal := func(who *testMaster) error {
		resp, err := who.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{UniqueKey: "order-17", Name: "approve"})
		if err == nil && resp.GetId() != id {
			t.Errorf("task %d got the signal, want %d", resp.GetId(), id)
		}
		return err
	}
	for _, who := range []*testMaster{shop, operator, approver} {
		if err := signal(who); err != nil {
			t.Error(err)
		}
	}
	wantStatus(t, signal(other), codes.PermissionDenied, reason.SignalDenied, "")
	if _, err := k.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "default", Settings: &taskraftv1.QueueSettings{RequireSignalRole: new(true)}}); err != nil {
		t.Fatal(err)
	}
	for _, who := range []*testMaster{shop, operator} {
		wantStatus(t, signal(who), codes.PermissionDenied, reason.SignalDenied, "")
		_, err := who.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: id, Name: "approve"})
		wantStatus(t, err, codes.PermissionDenied, reason.SignalDenied, "")
	}
	if err := signal(approver); err != nil {
		t.Error(err)
	}
	_, err := approver.GetTask(t.Context(), &taskraftv1.GetTaskRequest{UniqueKey: "order-17"})
	wantStatus(t, err, codes.NotFound, reason.TaskNotFound, "")

	got, err := shop.GetTask(t.Context(), &taskraftv1.GetTaskRequest{UniqueKey: "order-17"})
	var senders []string
	for i, s := range got.GetTask().GetSteps() {
		senders = append(senders, s.GetSender())
		if int(s.GetIndex()) != i || (i == 0) != (s.GetKind() == taskraftv1.StepKind_STEP_SIGNAL) {
			t.Errorf("signal %d is %v", i, s)
		}
	}
	if want := []string{"shop", "operator", "approver", "approver"}; err != nil || !slices.Equal(senders, want) {
		t.Errorf("the senders are %v, %v; want %v", senders, err, want)
	}
}

func TestSignalWithStartRequiresSubmitAndSignal(t *testing.T) {
	k := startKeyedMaster(t)
	shop := k.dialWithTokenCert(k.createToken("shop", "submit"))
	other := k.dialWithTokenCert(k.createToken("other", "submit"))
	send := func(who *testMaster, key string, start *spec) (*taskraftv1.SignalTaskResponse, error) {
		return who.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{UniqueKey: key, Name: "go", Start: start})
	}
	for _, started := range []bool{true, false} {
		if got, err := send(shop, "a", &spec{}); err != nil || got.GetId() != 1 || got.GetStarted() != started {
			t.Errorf("got %v, %v, want task 1 and started %t", got, err, started)
		}
	}
	_, err := send(other, "a", &spec{})
	wantStatus(t, err, codes.PermissionDenied, reason.SignalDenied, "")
	_, err = send(k.dialWithTokenCert(k.createToken("approver", "signal")), "b", &spec{})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	_, err = send(shop, "b", &spec{After: []uint64{1}})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "start")

	for queue, settings := range map[string]*taskraftv1.QueueSettings{"guarded": {RequireSignalRole: new(true)}, "full": {MaxBytes: new(uint64(1))}} {
		if _, err := k.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: queue, Settings: settings}); err != nil {
			t.Fatal(err)
		}
	}
	_, err = send(shop, "b", &spec{Queue: "guarded"})
	wantStatus(t, err, codes.PermissionDenied, reason.SignalDenied, "")
	_, err = send(shop, "b", &spec{Queue: "full"})
	wantStatus(t, err, codes.ResourceExhausted, reason.QueueFull, "")
	_, err = k.GetTask(t.Context(), &taskraftv1.GetTaskRequest{UniqueKey: "b"})
	wantStatus(t, err, codes.NotFound, reason.TaskNotFound, "")
}

func TestSignalsCountTowardsTheRate(t *testing.T) {
	k := startKeyedMaster(t)
	token, err := k.CreateToken(t.Context(), &taskraftv1.CreateTokenRequest{Name: "slow", May: []string{"signal"}, Rate: 1})
	if err != nil {
		t.Fatal(err)
	}
	slow := k.dialWithTokenCert(token.GetSecret())
	id := submit(t, k.testMaster, &spec{})
	for n := 0; n < 1000 && err == nil; n++ {
		_, err = slow.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: id, Name: "tick"})
	}
	wantStatus(t, err, codes.ResourceExhausted, reason.Overloaded, "")
}

// Naming a task as a dependency grants no access to its result.
func TestListInputsChecksPermissions(t *testing.T) {
	k := startKeyedMaster(t)
	shop := k.dialWithTokenCert(k.createToken("shop", "submit"))
	worker := k.dialWithTokenCert(k.createToken("worker", "work"))
	parents := []uint64{submit(t, k.testMaster, &spec{}), submit(t, shop, &spec{Payload: []byte("in")}), submit(t, shop, &spec{})}
	child := submit(t, shop, &spec{Queue: "later", After: parents})
	for i := range parents {
		completeAssignment(t, worker, pullSteps(t, worker, uint64(i+1)), "out")
	}
	if _, err := k.DeleteTask(t.Context(), &taskraftv1.DeleteTaskRequest{Id: parents[2]}); err != nil {
		t.Fatal(err)
	}
	var got []string
	for req := (&taskraftv1.ListInputsRequest{Id: child, PageSize: 2}); ; {
		page, err := worker.ListInputs(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		for _, in := range page.GetInputs() {
			got = append(got, in.GetUnavailable()+string(in.GetPayload())+string(in.GetResult()))
		}
		req.PageToken = page.GetNextPageToken()
		if req.PageToken == "" {
			break
		}
	}
	if want := []string{"forbidden", "inout", "deleted"}; !slices.Equal(got, want) {
		t.Errorf("the inputs are %v, want %v", got, want)
	}
}

// A sleep lasts exactly as long as requested. A sleep that is too long fails its task, but does not
// disconnect the worker.
func TestLongSleeps(t *testing.T) {
	m := startMaster(t)
	const year = 365 * 24 * time.Hour
	for i, years := range []time.Duration{7, 101} {
		id := submit(t, m, &spec{})
		suspend(t, m, pullSteps(t, m, uint64(i+1)), &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SLEEP, Name: "keep", Patience: durationpb.New(years * year)})
		got, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
		if err != nil {
			t.Fatal(err)
		}
		w := got.GetTask().GetParkedFor()
		if (years == 7 && w.GetUntil().AsTime().Sub(w.GetSince().AsTime()) != 7*year) || (years > 100 && !strings.Contains(got.GetTask().GetError(), "patience")) {
			t.Errorf("after a sleep of %d years: %v", int(years), got.GetTask())
		}
	}
}

func TestRetryFromAStepAfterCompensation(t *testing.T) {
	saga := []string{"charge", "book", "refund (compensating)", "refund"}
	for _, c := range []struct {
		steps           []string
		from            string
		atOnce, refused bool
	}{
		{steps: saga, from: "charge"},
		{steps: saga, from: "book", refused: true},
		{steps: saga, from: "book", atOnce: true},
		{steps: saga, from: "refund"},
		{steps: saga[:2], from: "book"},
	} {
		m := startMaster(t)
		id := submit(t, m, &spec{})
		a := pullSteps(t, m, 1)
		record := &taskraftv1.RecordStepsRequest{WorkerId: "w1", BootId: "b"}
		for _, name := range c.steps {
			record.Steps = append(record.Steps, &taskraftv1.StepDone{Task: id, Fence: a.GetFence(), Name: name})
		}
		if _, err := m.RecordSteps(t.Context(), record); err != nil {
			t.Fatal(err)
		}
		failure := &taskraftv1.Failure{Task: id, Fence: a.GetFence(), Error: "sold out", Permanent: true}
		if _, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{WorkerId: "w1", BootId: "b", Failure: failure}); err != nil {
			t.Fatal(err)
		}
		_, err := m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: id, FromStep: c.from, AtOnce: c.atOnce})
		if c.refused {
			wantStatus(t, err, codes.FailedPrecondition, reason.Compensated, "")
		} else if err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestStepsDoNotRunAgainWhileACompensationIsOwed(t *testing.T) {
	for name, isPermanent := range map[string]bool{"it has failed permanently": true, "it has used up the attempts": false} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			id := submit(t, m, &spec{MaxAttempts: new(int32(1))})
			fence := pullSteps(t, m, 1).GetFence()
			sagaWait := &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "saga (cancelled)"}
			_, err := m.StartWaits(t.Context(), &taskraftv1.StartWaitsRequest{WorkerId: "w1", BootId: "b", Task: id, Fence: fence, Start: []*taskraftv1.Park{sagaWait}})
			steps := []*taskraftv1.StepDone{{Name: "charge"}, {Name: "refund (compensating)"}}
			if isPermanent {
				steps = append(steps, &taskraftv1.StepDone{Name: "refund", Error: "closed", Result: []byte("compensation")})
			}
			for _, step := range steps {
				step.Task, step.Fence = id, fence
			}
			_, recordErr := m.RecordSteps(t.Context(), &taskraftv1.RecordStepsRequest{WorkerId: "w1", BootId: "b", Steps: steps})
			failure := &taskraftv1.Failure{Task: id, Fence: fence, Error: "closed", Permanent: isPermanent}
			_, failErr := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{WorkerId: "w1", BootId: "b", Failure: failure})
			got, getErr := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
			if err := errors.Join(err, recordErr, failErr, getErr); err != nil {
				t.Fatal(err)
			}
			if task := got.GetTask(); !task.GetInSaga() || strings.Contains(task.GetError(), "work left to undo") == isPermanent {
				t.Errorf("in a saga: %t, with the error %q", task.GetInSaga(), task.GetError())
			}
			for _, req := range []*taskraftv1.RetryTaskRequest{{Id: id, FromStep: "charge"}, {Id: id, FromStep: "refund"}, {Id: id, KeepSteps: new(false)}} {
				_, err := m.RetryTask(t.Context(), req)
				wantStatus(t, err, codes.FailedPrecondition, reason.Compensated, "")
			}
			if _, err := m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: id, FromStep: "charge", AtOnce: true}); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestCancelSignalOfARevokedToken(t *testing.T) {
	for _, restricted := range []bool{false, true} {
		k := startKeyedMaster(t)
		if _, err := k.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "default", Settings: &taskraftv1.QueueSettings{RequireSignalRole: &restricted}}); err != nil {
			t.Fatal(err)
		}
		worker := k.dialWithTokenCert(k.createToken("blue", "work:default", "submit:default", "signal:default"))
		trip := submit(t, k.testMaster, &spec{})
		suspend(t, worker, pullSteps(t, worker, 1), &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_CALL, Name: "hotel", Call: &spec{}, CancelSignal: "undo"})
		suspend(t, worker, pullSteps(t, worker, 2), &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "undo"})
		if _, err := k.RemoveToken(t.Context(), &taskraftv1.RemoveTokenRequest{Name: "blue"}); err != nil {
			t.Fatal(err)
		}
		if _, err := k.KillTask(t.Context(), &taskraftv1.KillTaskRequest{Id: trip}); err != nil {
			t.Fatal(err)
		}
		got, err := k.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: trip + 1})
		signalled := got.GetTask().GetState() == taskraftv1.TaskState_READY
		explained := strings.Contains(got.GetTask().GetError(), "without its cancel signal")
		if err != nil || signalled == restricted || explained != restricted {
			t.Errorf("restricted %t: %v, %v", restricted, got, err)
		}
	}
}

func TestReportHandlersTreatsOtherQueuesAsFinished(t *testing.T) {
	k := startKeyedMaster(t)
	worker := k.dialWithTokenCert(k.createToken("worker", "work:default"))
	own := submit(t, k.testMaster, &spec{})
	foreign := submit(t, k.testMaster, &spec{Queue: "payments"})
	got, err := worker.ReportHandlers(t.Context(), &taskraftv1.ReportHandlersRequest{WorkerId: "w1", BootId: "b", Kept: []uint64{own, foreign}})
	if err != nil || len(got.GetGone()) != 1 || got.GetGone()[0] != foreign {
		t.Errorf("got %v, %v, want only task %d", got, err, foreign)
	}
}

func TestChildTaskHasCallbacks(t *testing.T) {
	k := startKeyedMaster(t)
	worker := k.dialWithTokenCert(k.createToken("worker", "work:default", "submit:payments"))
	order := submit(t, k.testMaster, &spec{})
	a := pullSteps(t, worker, 1)
	call := func(callbackQueue string) []*taskraftv1.Park {
		child := &spec{Queue: "payments", FollowUp: []*spec{{Queue: callbackQueue, Kind: "ended"}}}
		return []*taskraftv1.Park{{Kind: taskraftv1.StepKind_STEP_CALL, Name: "charge", Call: child}}
	}
	_, err := worker.StartWaits(t.Context(), &taskraftv1.StartWaitsRequest{WorkerId: "w1", BootId: "b", Task: order, Fence: a.GetFence(), Start: call("other")})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	suspend(t, worker, a, call("payments")...)
	if _, err := k.CancelTask(t.Context(), &taskraftv1.CancelTaskRequest{Id: order}); err != nil {
		t.Fatal(err)
	}
	if ids := listIDs(t, k.testMaster, "kind=ended state=READY"); len(ids) != 1 {
		t.Errorf("the cancelled child has the callbacks %v, want one", ids)
	}
}
