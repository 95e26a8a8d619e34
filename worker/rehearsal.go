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

// rehearsal stands in for the masters in a [Replay]. It accepts everything, and notes what it was sent.
type rehearsal struct {
	history History

	mu        sync.Mutex
	started   []*taskraftv1.Park
	published []string
	unused    []string
	sealer    Sealer // the handler's
}

var errRehearsal = errors.New("not available in a replay")

// Do implements masterCaller.
func (r *rehearsal) Do(ctx context.Context, call leaderconn.Call) error { return call(ctx, r) }

// Invoke implements grpc.ClientConnInterface.
func (r *rehearsal) Invoke(_ context.Context, method string, request, response any, _ ...grpc.CallOption) error {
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
		return fmt.Errorf("%s: %w", method, errRehearsal)
	}
	return nil
}

// inputs returns copies of some child tasks, or without children of the task's inputs.
func (r *rehearsal) inputs(children []uint64) (found []*taskraftv1.Input) {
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
func (r *rehearsal) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errRehearsal
}

// Limits implements blobStore.
func (r *rehearsal) Limits(context.Context) (*taskraftv1.BlobStatus, error) {
	const noLimit = 1 << 60
	return &taskraftv1.BlobStatus{MaxPayload: blobcall.AlwaysInlineBytes, MaxResult: blobref.MaxSize, Limit: noLimit}, nil
}

// Status implements blobStore.
func (r *rehearsal) Status(ctx context.Context) (*taskraftv1.BlobStatus, error) { return r.Limits(ctx) }

// Upload implements blobStore.
func (r *rehearsal) Upload(context.Context, blobcall.Owner, string, []byte) error { return nil }

// Download implements blobStore.
func (r *rehearsal) Download(context.Context, uint64, uint64, string) ([]byte, error) {
	return nil, errRehearsal
}

func (r *rehearsal) noteSealer(s Sealer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sealer = s
}

// noteUnused follows the return of the handler.
func (r *rehearsal) noteUnused(h *history) {
	r.mu.Lock()
	sealer := r.sealer
	r.mu.Unlock()
	unused := h.unusedSteps(sealer)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unused = unused
}

// report describes a replay whose attempt has ended.
func (r *rehearsal) report(end report) ReplayReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := ReplayReport{Outcome: ReplayPending, WouldPublish: r.published, Unused: r.unused}
	for _, p := range slices.Concat(r.started, end.fail.GetSuspend().GetStart()) {
		if p.GetKind() == taskraftv1.StepKind_STEP_RUN {
			out.WouldRun = append(out.WouldRun, p.GetName())
		} else {
			out.WouldWait = append(out.WouldWait, p.GetName())
		}
	}
	switch {
	case end.complete != nil:
		out.Outcome = ReplayReturned
		out.Result = Result{Data: end.complete.GetResult(), ContentType: end.complete.GetContentType(), FollowUp: end.complete.GetFollowUp()}
	case end.fail.GetRestart() != nil:
		out.Outcome = ReplayRestarted
	case end.fail.GetSuspend() == nil && !end.fail.GetSnooze():
		out.Outcome = ReplayFailed
		out.Error = end.fail.GetError() + end.release.GetDetail()
	}
	return out
}
