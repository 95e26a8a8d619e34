package rpc_test

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func wantNamed(t *testing.T, m *testMaster, req *taskraftv1.GetTaskRequest, want uint64) {
	t.Helper()
	if got, err := m.GetTask(t.Context(), req); err != nil || got.GetTask().GetId() != want {
		t.Errorf("%v: got task %d (%v), want %d", req, got.GetTask().GetId(), err, want)
	}
}

func TestNameOutlastsItsKeyAndTheState(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "mail", true)
	byName := &taskraftv1.GetTaskRequest{RequestId: "order 17"}
	_, err := m.GetTask(t.Context(), byName)
	wantStatus(t, err, codes.NotFound, reason.TaskNotFound, "")

	forget := func() {
		if _, err := m.ForgetRequests(t.Context(), &taskraftv1.ForgetRequestsRequest{RequestIds: []string{"order 17"}}); err != nil {
			t.Fatal(err)
		}
	}
	archived := submitKilled(t, m, &spec{Queue: "mail", RequestId: "order 17"})
	submitKilled(t, m, &spec{Queue: "mail", RequestId: "order 18"})
	wantNamed(t, m, byName, archived)
	forget()
	wantNamed(t, m, byName, archived)

	newer := submit(t, m, &spec{Queue: "mail", RequestId: "order 17"})
	forget()
	wantNamed(t, m, byName, newer)
	if ids := listIDs(t, m, `request_id="order 17"`); len(ids) != 2 || ids[0] != newer || ids[1] != archived {
		t.Errorf("the filter has found %v", ids)
	}
	byName.Queue = "mail"
	wantNamed(t, m, byName, move(t, m, newer, "slow"))
	if got := pullTask(t, m, "w", 1, "slow").GetRequestId(); got != "order 17" {
		t.Errorf("the assignment has the name %q", got)
	}
}

func TestNameOfADeduplicatedSubmit(t *testing.T) {
	m := startMaster(t)
	first := submit(t, m, &spec{UniqueKey: "k", RequestId: "first"})
	submit(t, m, &spec{UniqueKey: "k", RequestId: "second"})
	wantNamed(t, m, &taskraftv1.GetTaskRequest{RequestId: "second"}, first)
}

func TestNameNeedsOneVisibleScope(t *testing.T) {
	k := startKeyedMaster(t)
	staged := submit(t, k.testMaster, &spec{Queue: "staging", RequestId: "17"})
	own := submit(t, k.testMaster, &spec{Queue: "mail", RequestId: "17"})
	_, err := k.GetTask(t.Context(), &taskraftv1.GetTaskRequest{RequestId: "17"})
	wantStatus(t, err, codes.FailedPrecondition, reason.KeyAmbiguous, "")
	wantNamed(t, k.testMaster, &taskraftv1.GetTaskRequest{RequestId: "17", Queue: "staging"}, staged)

	tenant := k.dialWithTokenCert(k.createToken("tenant", "operate:mail"))
	wantNamed(t, tenant, &taskraftv1.GetTaskRequest{RequestId: "17"}, own)
	_, err = tenant.GetTask(t.Context(), &taskraftv1.GetTaskRequest{RequestId: "17", Queue: "staging"})
	wantStatus(t, err, codes.NotFound, reason.TaskNotFound, "")
	_, err = k.GetTask(t.Context(), &taskraftv1.GetTaskRequest{RequestId: "17", Id: own})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "request_id")
}

func TestCallbackKeepsItsEnding(t *testing.T) {
	m, ctx := startMaster(t), t.Context()
	callback := []*spec{{Queue: "hooks"}}
	id := submit(t, m, &spec{Kind: "export", RequestId: "job-7", OnDead: callback, FollowUp: callback})
	wantInput := func(callback uint64, want string) {
		t.Helper()
		page, err := m.ListInputs(ctx, &taskraftv1.ListInputsRequest{Id: callback})
		if err != nil || len(page.GetInputs()) != 1 {
			t.Fatalf("got %v, %v", page, err)
		}
		in := page.GetInputs()[0]
		got := fmt.Sprintf("%s %s %s|%s|%s|%s|%s", in.GetKind(), in.GetRequestId(), in.GetState(), in.GetReason(), in.GetError(), in.GetResult(), in.GetUnavailable())
		if got != "export job-7 "+want {
			t.Errorf("callback %d: got %q, want %q", callback, got, want)
		}
	}
	failure := &taskraftv1.Failure{Task: id, Fence: pullTask(t, m, "w", 1, "default").GetFence(), Error: "no disk", Permanent: true}
	if _, err := m.FailTask(ctx, &taskraftv1.FailTaskRequest{WorkerId: "w", BootId: "w-boot", Failure: failure}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.RetryTask(ctx, &taskraftv1.RetryTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	wantInput(id+2, "DEAD|permanent|no disk||")

	complete(t, m, "w", id, pullTask(t, m, "w", 2, "default").GetFence(), "done")
	wantInput(id+1, "DEAD|permanent|no disk||")
	wantInput(id+2, "DEAD|permanent|no disk||")
	wantInput(id+3, "SUCCEEDED|||done|")

	if _, err := m.DeleteTask(ctx, &taskraftv1.DeleteTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	wantInput(id+3, "SUCCEEDED||||deleted")
}

func TestArchivedTaskCallsBackAfterItsRetry(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "mail", true)
	id := submitKilled(t, m, &spec{Queue: "mail", FollowUp: []*spec{{Queue: "hooks"}}})
	callback := pullTask(t, m, "w", 1, "hooks")
	complete(t, m, "w", callback.GetTask(), callback.GetFence(), "")
	submitKilled(t, m, &spec{Queue: "mail"}) // retention runs again, now that the callback no longer needs the record
	if ids := listIDs(t, m, "queue=mail archived=true"); !slices.Contains(ids, id) {
		t.Fatalf("the archive has the tasks %v", ids)
	}
	if _, err := m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	complete(t, m, "mailer", id, pullTask(t, m, "mailer", 1, "mail").GetFence(), "")
	if ids := listIDs(t, m, "queue=hooks"); len(ids) != 2 {
		t.Errorf("got the callbacks %v, want two", ids)
	}
}
