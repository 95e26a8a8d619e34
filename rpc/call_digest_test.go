package rpc_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// S3: a call number never returns the result of another request.
func TestReusedCallNumber(t *testing.T) {
	m := startMaster(t)
	client := []byte("0123456789abcdef")
	send := func(payload string, call *taskraftv1.Call) (uint64, error) {
		call.ClientId = client
		resp, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Kind: "k", Payload: []byte(payload)}, Call: call})
		return resp.GetId(), err
	}
	first, err := send("a", &taskraftv1.Call{Seq: 2, AckedBelow: 1})
	if err != nil {
		t.Fatal(err)
	}
	for _, retry := range []*taskraftv1.Call{{Seq: 2, AckedBelow: 1}, {Seq: 2, AckedBelow: 2, Repeat: true}} {
		if id, err := send("a", retry); id != first || err != nil {
			t.Errorf("the retry %v got %d, %v; want %d", retry, id, err, first)
		}
	}
	_, err = send("b", &taskraftv1.Call{Seq: 2, AckedBelow: 1})
	wantStatus(t, err, codes.AlreadyExists, reason.CallIDReused, "")
	_, err = send("a", &taskraftv1.Call{Seq: 2, AckedBelow: 1, Nonce: 7})
	wantStatus(t, err, codes.AlreadyExists, reason.CallIDReused, "")
	_, err = m.CancelTask(t.Context(), &taskraftv1.CancelTaskRequest{Id: first, Call: &taskraftv1.Call{ClientId: client, Seq: 2}})
	wantStatus(t, err, codes.AlreadyExists, reason.CallIDReused, "")

	if _, err := send("c", &taskraftv1.Call{Seq: 3, AckedBelow: 3}); err != nil {
		t.Fatal(err)
	}
	_, err = send("b", &taskraftv1.Call{Seq: 2, AckedBelow: 2})
	wantStatus(t, err, codes.AlreadyExists, reason.CallIDReused, "")
	if tasks := m.node.Status().Tasks; tasks != 2 {
		t.Errorf("%d tasks, want 2", tasks)
	}
}
