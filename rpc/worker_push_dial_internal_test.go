package rpc

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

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

func TestPushFailureNamesItsStep(t *testing.T) {
	w := &pushWorker{converter: &Server{cfg: DefaultConfig()}}
	task := &fsm.Task{ID: 7, Attempt: &fsm.Attempt{Fence: 9}}
	failure := &taskraftv1.Failure{Error: "no", Step: "book", StepElapsed: durationpb.New(time.Second)}
	resp := &taskraftv1.DoTaskResponse{Report: &taskraftv1.DoTaskResponse_Failure{Failure: failure}}
	r, err := w.parseReport(feature.Floor, task, resp)
	if f := r.Failed; err != nil || f.GetError() != "no" || f.GetStep() != "book" || f.GetStepElapsed() != int64(time.Second) {
		t.Errorf("got %v, %v; want the step book after 1s", f, err)
	}
}
