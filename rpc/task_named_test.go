package rpc_test

import (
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
	wantNamed(t, m, byName, move(t, m, newer, "mail"))
	if got := pullTask(t, m, "w", 1, "mail").GetRequestId(); got != "order 17" {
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
