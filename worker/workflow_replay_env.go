package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// replayEnv simulates the masters during a [Replay]. It accepts all steps and waits, and records
// them for the ReplayReport.
type replayEnv struct {
	history History

	mu            sync.Mutex
	disagreements []string
	started       []*taskraftv1.Park
	published     []string
	unused        []string
	sealer        Sealer // the sealer that the handler uses
}

var errUnavailableInReplay = errors.New("not available in a replay")

// Do implements masterCaller.
func (r *replayEnv) Do(ctx context.Context, call leaderconn.Call) error { return call(ctx, r) }

// Invoke implements grpc.ClientConnInterface.
func (r *replayEnv) Invoke(_ context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch req := request.(type) {
	case *taskraftv1.RecordStepsRequest:
		resp := response.(*taskraftv1.RecordStepsResponse)
		for _, s := range req.GetSteps() {
			resp.Outcomes = append(resp.Outcomes, taskraftv1.StepOutcome_STEP_RECORDED)
			if s.GetPublish() > 0 && !slices.Contains(r.published, s.GetName()) {
				r.published = append(r.published, s.GetName())
			}
		}
	case *taskraftv1.StartWaitsRequest:
		r.started = append(r.started, req.GetStart()...)
		response.(*taskraftv1.StartWaitsResponse).Outcome = taskraftv1.StepOutcome_STEP_RECORDED
	case *taskraftv1.ListInputsRequest:
		response.(*taskraftv1.ListInputsResponse).Inputs = r.inputs(req.GetChildren())
	default:
		return fmt.Errorf("%s: %w", method, errUnavailableInReplay)
	}
	return nil
}

// inputs returns copies of the child tasks with the given ids or, if children is empty, of the
// task's inputs.
func (r *replayEnv) inputs(children []uint64) (found []*taskraftv1.Input) {
	called := make(map[uint64]bool)
	for _, s := range r.history.Task.GetSteps() {
		called[s.GetTask()] = true
	}
	for _, in := range r.history.Inputs {
		if slices.Contains(children, in.GetId()) || (len(children) == 0 && !called[in.GetId()]) {
			found = append(found, proto.CloneOf(in))
		}
	}
	return found
}

// NewStream implements grpc.ClientConnInterface.
func (r *replayEnv) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errUnavailableInReplay
}

// Limits implements blobStore.
func (r *replayEnv) Limits(context.Context) (*taskraftv1.BlobStatus, error) {
	const noLimit = 1 << 60
	return &taskraftv1.BlobStatus{MaxPayload: blobcall.AlwaysInlineBytes, MaxResult: blobref.MaxSize, Limit: noLimit}, nil
}

// Status implements blobStore.
func (r *replayEnv) Status(ctx context.Context) (*taskraftv1.BlobStatus, error) { return r.Limits(ctx) }

// Upload implements blobStore.
func (r *replayEnv) Upload(context.Context, blobcall.Owner, string, []byte) error { return nil }

// Download implements blobStore.
func (r *replayEnv) Download(context.Context, uint64, uint64, string) ([]byte, error) {
	return nil, errUnavailableInReplay
}

func (r *replayEnv) setSealer(s Sealer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sealer = s
}

func (r *replayEnv) addDisagreement(reason error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.disagreements, reason.Error()) {
		r.disagreements = append(r.disagreements, reason.Error())
	}
}

// recordOwedRejection reports a rejection that the handler has not repeated when it returns. A
// replay runs no step, so it cannot reach an answer that follows a new step.
func (r *replayEnv) recordOwedRejection(wf *workflowRun) {
	wf.mu.Lock()
	reason := wf.owedRejectionError()
	wf.mu.Unlock()
	if reason != nil {
		r.addDisagreement(reason)
	}
}

// recordUnused records which steps of wf the handler has not used. It is called after the handler
// returns.
func (r *replayEnv) recordUnused(wf *workflowRun) {
	r.mu.Lock()
	sealer := r.sealer
	r.mu.Unlock()
	unused := wf.unusedSteps(sealer)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unused = unused
}

// buildReplayReport builds the result of a replay from the report of its attempt. wf may be nil.
func (r *replayEnv) buildReplayReport(last report, wf *workflowRun) ReplayReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := ReplayReport{Outcome: ReplayPending, WouldPublish: r.published, Unused: r.unused, Disagreements: r.disagreements}
	for _, p := range slices.Concat(r.started, last.fail.GetSuspend().GetStart()) {
		if p.GetKind() == taskraftv1.StepKind_STEP_RUN {
			out.WouldRun = append(out.WouldRun, p.GetName())
		} else {
			out.WouldWait = append(out.WouldWait, p.GetName())
		}
	}
	switch {
	case last.complete != nil && wf != nil && wf.isCancelled():
		out.Outcome = ReplayCompensated
	case last.complete != nil:
		out.Outcome = ReplayReturned
		out.Result = Result{Data: last.complete.GetResult(), ContentType: last.complete.GetContentType(), FollowUp: last.complete.GetFollowUp()}
	case last.fail.GetRestart() != nil:
		out.Outcome = ReplayRestarted
	case last.fail.GetSuspend() == nil && !last.fail.GetSnooze():
		out.Outcome = ReplayFailed
		out.Error = last.fail.GetError() + last.release.GetDetail()
	}
	return out
}
