package rpc_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// After a request id is released, a submit with it creates a second task if it arrives before its
// deadline, and no task if it arrives later.
func TestFreedRequestID(t *testing.T) {
	m := startMaster(t)
	forget := func(ids ...string) *taskraftv1.ForgetRequestsResponse {
		t.Helper()
		resp, err := m.ForgetRequests(t.Context(), &taskraftv1.ForgetRequestsRequest{RequestIds: ids})
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	now := forget().GetTime().AsTime()
	if since := time.Since(now).Abs(); since > time.Minute {
		t.Fatalf("the masters' time is %v, %v off", now, since)
	}
	submit := func(until time.Time) (uint64, error) {
		resp, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{
			Tasks: []*spec{{RequestId: "r"}}, Until: timestamppb.New(until),
		})
		return append(resp.GetIds(), 0)[0], err
	}
	var ids []uint64
	for _, freed := range []uint64{0, 1} {
		if n := forget("r", "unknown").GetForgotten(); n != freed {
			t.Errorf("%d ids freed, want %d", n, freed)
		}
		for range 2 {
			id, err := submit(now.Add(time.Hour))
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, id)
		}
	}
	if ids[0] != ids[1] || ids[2] != ids[3] || ids[1] == ids[2] {
		t.Error(invariant.Violation("S3", "got tasks %v, want two, each twice", ids))
	}
	_, err := submit(now.Add(-time.Second))
	wantStatus(t, err, codes.FailedPrecondition, reason.TooLate, "")
	_, err = submit(now.Add(1e4 * time.Hour))
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "until")
	_, err = m.ForgetRequests(t.Context(), &taskraftv1.ForgetRequestsRequest{RequestIds: slices.Repeat([]string{"r"}, 1001)})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "request_ids")
	_, err = m.ForgetRequests(t.Context(), &taskraftv1.ForgetRequestsRequest{RequestIds: []string{"r", ""}})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "request_ids[1]")
}
