package rpc_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Invalid progress is corrected and invalid output is dropped, so that neither makes a heartbeat
// fail.
func TestHeartbeatWithInvalidReportsIsAccepted(t *testing.T) {
	type progress = taskraftv1.Progress
	m := startMaster(t)
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
	fence := pullTask(t, m, "w", 1, "q").GetFence()
	for _, tt := range []struct{ sent, want *progress }{
		{&progress{Fraction: 1.01}, &progress{Fraction: 1}},
		{&progress{Fraction: -1, Message: "a\nb"}, &progress{Message: "a b"}},
		{&progress{Fraction: math.NaN()}, &progress{}},
		{&progress{Done: 4, Total: 3}, &progress{Fraction: 1, Done: 4, Total: 4}},
		{&progress{Message: strings.Repeat("é", 200)}, &progress{Message: strings.Repeat("é", 128)}},
	} {
		tt.sent.Task, tt.sent.Fence = id, fence
		_, err := m.Heartbeat(t.Context(), &taskraftv1.HeartbeatRequest{WorkerId: "w", BootId: "w-boot", Held: []uint64{fence}, Progress: []*progress{tt.sent}})
		if err != nil {
			t.Fatalf("%v: %v", tt.sent, err)
		}
		got, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
		diff := cmp.Diff(tt.want, got.GetTask().GetProgress(), protocmp.Transform(), protocmp.IgnoreFields(tt.want, "task", "fence", "time"))
		if err != nil || diff != "" {
			t.Errorf("%v: %v (-want +got):\n%s", tt.sent, err, diff)
		}
	}
	for field, chunk := range map[string]*taskraftv1.OutputChunk{
		"output.data":   {Stream: taskraftv1.OutputStream_STDOUT, Data: make([]byte, leader.MaxLiveOutputBytes+1)},
		"output.stream": {Data: []byte("x")},
		"output.offset": {Stream: taskraftv1.OutputStream_STDOUT, Offset: math.MaxUint64},
	} {
		chunk.Task, chunk.Fence = id, fence
		output := []*taskraftv1.OutputChunk{chunk}
		if _, err := m.Heartbeat(t.Context(), &taskraftv1.HeartbeatRequest{WorkerId: "w", BootId: "w-boot", Held: []uint64{fence}, Output: output}); err != nil {
			t.Errorf("%s: %v", field, err)
		}
		_, err := m.WriteOutput(t.Context(), &taskraftv1.WriteOutputRequest{WorkerId: "w", BootId: "w-boot", Output: output})
		// unlike a heartbeat, WriteOutput promises to store the output
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, field)
	}
}

func TestRetryDelayOutOfRangeKeepsTheTask(t *testing.T) {
	m := startMaster(t)
	for queue, delay := range map[string]time.Duration{"past": -time.Minute, "zero": 0, "far": 200 * 365 * 24 * time.Hour} {
		id := submit(t, m, &taskraftv1.TaskSpec{Queue: queue})
		failure := &taskraftv1.Failure{Task: id, Fence: pullTask(t, m, queue, 1, queue).GetFence(), Snooze: true, RetryAfter: durationpb.New(delay)}
		if _, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{WorkerId: queue, BootId: queue + "-boot", Failure: failure}); err != nil {
			t.Errorf("%v: %v", delay, err)
		}
		got, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
		if state := got.GetTask().GetState(); err != nil || (state != taskraftv1.TaskState_SCHEDULED && state != taskraftv1.TaskState_READY) {
			t.Errorf("%v: the task is %v, %v", delay, state, err)
		}
	}
}
