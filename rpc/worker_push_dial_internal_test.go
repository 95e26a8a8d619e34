package rpc

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// An invalid report permanently fails the attempt that the leader pushed, whichever task the report
// names.
func TestInvalidPushReportFailsAttemptPermanently(t *testing.T) {
	w := &pushWorker{converter: &Server{cfg: DefaultConfig()}}
	task := &fsm.Task{ID: 7, Options: new(fsm.Options), Attempt: &fsm.Attempt{Fence: 9}, ResultFields: new(fsm.ResultFields)}
	for name, resp := range map[string]*taskraftv1.DoTaskResponse{
		"completion": {Report: &taskraftv1.DoTaskResponse_Completion{Completion: &taskraftv1.Completion{
			Task: 1, Fence: 1, ContentType: strings.Repeat("x", 1000),
		}}},
		"failure": {Report: &taskraftv1.DoTaskResponse_Failure{Failure: &taskraftv1.Failure{
			Task: 1, Fence: 1, Error: "x", ContentType: strings.Repeat("x", 1000),
		}}},
	} {
		r, err := w.parseReport(1, task, resp)
		if err != nil || r.Done != nil || r.Failed == nil {
			t.Errorf("%s: reported %+v, %v", name, r, err)
			continue
		}
		if f := r.Failed; f.Task != 7 || f.Fence != 9 || !f.Permanent || !strings.Contains(f.Error, "refused the report") {
			t.Errorf("%s: reported as %v", name, f)
		}
	}
}

// The converter of push reports has no node, so it must use the feature level of the leader's call.
func TestPushFailureNamesItsStep(t *testing.T) {
	w := &pushWorker{converter: &Server{cfg: DefaultConfig()}}
	task := &fsm.Task{ID: 7, Attempt: &fsm.Attempt{Fence: 9}}
	failure := &taskraftv1.Failure{Error: "no", Step: "book", StepElapsed: durationpb.New(time.Second)}
	resp := &taskraftv1.DoTaskResponse{Report: &taskraftv1.DoTaskResponse_Failure{Failure: failure}}
	for _, tt := range []struct {
		level   uint32
		step    string
		elapsed time.Duration
	}{
		{feature.Values, "book", time.Second},
		{feature.Values - 1, "", 0},
	} {
		r, err := w.parseReport(tt.level, task, resp)
		if err != nil {
			t.Fatal(err)
		}
		f := r.Failed
		if f.GetError() != "no" || f.GetStep() != tt.step || f.GetStepElapsed() != int64(tt.elapsed) {
			t.Errorf("level %d: got %v, want the step %q after %v", tt.level, f, tt.step, tt.elapsed)
		}
	}
}

// sizeLimitedExecutor rejects every call, as gRPC rejects a message above a server's limit.
type sizeLimitedExecutor struct{ taskraftv1.TaskExecutorClient }

func (sizeLimitedExecutor) DoTask(context.Context, *taskraftv1.DoTaskRequest, ...grpc.CallOption) (*taskraftv1.DoTaskResponse, error) {
	return nil, status.Error(codes.ResourceExhausted, "received message larger than max")
}

func TestOversizedPushAssignmentFailsOnlyItsAttempt(t *testing.T) {
	w := &pushWorker{converter: &Server{cfg: DefaultConfig()}, client: sizeLimitedExecutor{}}
	task := &fsm.Task{ID: 7, Options: new(fsm.Options), Attempt: &fsm.Attempt{Fence: 9}, ResultFields: new(fsm.ResultFields)}
	if _, err := w.Do(t.Context(), leader.PushCaller{}, "", task, 0, false); err == nil {
		t.Error("the rejection of a small assignment is no error")
	}
	task.Payload = make([]byte, 8<<20)
	r, err := w.Do(t.Context(), leader.PushCaller{}, "", task, 0, false)
	if err != nil || r.Failed.GetFence() != 9 || r.Failed.GetPermanent() || !strings.Contains(r.Failed.GetError(), "upgrade it") {
		t.Errorf("got %v, %v", r.Failed, err)
	}
}
