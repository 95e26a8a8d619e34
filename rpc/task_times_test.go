package rpc_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestTaskThatCouldNeverRunIsRejected(t *testing.T) {
	m := startMaster(t)
	inThreeDays := timestamppb.New(time.Now().Add(72 * time.Hour))
	for field, limited := range map[string]*spec{"expires_in": {ExpiresIn: days(2)}, "deadline": {Deadline: days(2)}} {
		for _, late := range []*spec{{Start: startAfter(48 * time.Hour)}, {Start: &taskraftv1.TaskSpec_RunAt{RunAt: inThreeDays}}} {
			proto.Merge(late, limited)
			_, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: late})
			wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, field)
		}
		id := submit(t, m, limited)
		for _, late := range []*taskraftv1.TaskChanges{
			{Start: &taskraftv1.TaskChanges_Delay{Delay: days(3)}}, {Start: &taskraftv1.TaskChanges_RunAt{RunAt: inThreeDays}},
		} {
			_, err := m.UpdateTask(t.Context(), &taskraftv1.UpdateTaskRequest{Id: id, Changes: late})
			wantStatus(t, err, codes.FailedPrecondition, reason.NeverRuns, "")
		}
		early := &taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_Delay{Delay: days(1)}}
		if _, err := m.UpdateTask(t.Context(), &taskraftv1.UpdateTaskRequest{Id: id, Changes: early}); err != nil {
			t.Errorf("a start before the %s: %v", field, err)
		}
	}
}

func TestRetryKeepsAFutureStart(t *testing.T) {
	m := startMaster(t)
	for name, tt := range map[string]struct {
		changes *taskraftv1.TaskChanges
		keeps   bool
	}{
		"by default":       {nil, true},
		"with a priority":  {&taskraftv1.TaskChanges{Priority: new(int32(3))}, true},
		"keep_start":       {&taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_KeepStart{KeepStart: true}}, true},
		"keep_start false": {&taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_KeepStart{}}, false},
		"without a delay":  {&taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_Delay{Delay: days(0)}}, false},
	} {
		cancelled, err := m.CancelTask(t.Context(), &taskraftv1.CancelTaskRequest{Id: submit(t, m, &spec{Start: startAfter(7 * 24 * time.Hour)})})
		if err != nil {
			t.Fatal(err)
		}
		before := cancelled.GetTask()
		resp, err := m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: before.GetId(), Changes: tt.changes})
		wantWarning(t, name, resp.GetWarnings(), err, "")
		after := resp.GetTask()
		if proto.Equal(after.GetEligibleTime(), before.GetEligibleTime()) != tt.keeps || (after.GetState() == taskraftv1.TaskState_SCHEDULED) != tt.keeps {
			t.Errorf("%s: the reminder is now %v", name, after)
		}
	}
}
