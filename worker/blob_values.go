package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// reserveTimeout is how long ReserveResult retries a rejected upload.
const reserveTimeout = 5 * time.Second

// buildLargeReport is like buildReport, but uploads the result as a blob if it is too large to send
// inline.
func (w *worker) buildLargeReport(ctx context.Context, a *attempt, res Result, failure error) report {
	r := buildReport(a, res, failure, len(res.Data))
	if len(r.complete.GetResult())+len(r.fail.GetResult()) == 0 {
		return r
	}
	switch ref, err := w.uploadResultIfLarge(ctx, res); {
	case err != nil:
		return buildReport(a, Result{}, cmp.Or(failure, err), 0)
	case ref == "":
	case r.complete != nil:
		r.complete.Result, r.complete.ResultBlob = nil, ref
	default:
		r.fail.Result, r.fail.ResultBlob = nil, ref
	}
	return r
}

// ReserveResult reports whether the cluster has spare capacity for res. It uploads a large result
// immediately, unless that would fill more than three quarters of the cluster's --blob-bytes, or a
// disk is nearly full.
//
// Calling ReserveResult is optional. A large result that a handler returns without it is stored
// regardless, and may delay other tasks. Use ReserveResult when the result has a smaller
// substitute. An example is the details of a failure, which are stored for as long as the DEAD
// task.
func ReserveResult(ctx context.Context, res Result) bool {
	if attemptFrom(ctx) == nil {
		return false
	}
	w := recorderFrom(ctx).w
	if len(res.Data) <= min(w.cfg.MaxResult, blobcall.AlwaysInlineBytes) {
		return true
	}
	if len(res.Data) > blobref.MaxSize || !HasLargeValues(ctx) {
		return false
	}
	w.reserveMu.Lock()
	defer w.reserveMu.Unlock()
	usage, err := w.blobs.Status(ctx)
	if err != nil || usage.GetUsed()+uint64(len(res.Data)) > usage.GetLimit()/4*3 {
		return false
	}
	_, err = uploadBlob(ctx, res.Data, reserveTimeout)
	return err == nil
}

// uploadResultIfLarge uploads res and returns its blob reference. It returns "" if res is to be
// sent inline.
func (w *worker) uploadResultIfLarge(ctx context.Context, res Result) (string, error) {
	limits, err := checkValueSize(ctx, "result", res, w.cfg.MaxResult)
	if limits == nil || len(res.Data) <= int(limits.GetMaxResult()) {
		return "", err
	}
	return uploadBlob(ctx, res.Data, 0)
}

// checkValueSize returns a permanent error if v is too large. If the worker can use blobs, it
// returns the cluster's blob limits. Otherwise it returns nil limits, and v may have at most
// maxInline bytes. name describes v in the error.
func checkValueSize(ctx context.Context, name string, v Result, maxInline int) (limits *taskraftv1.BlobStatus, err error) {
	if err = blobcall.CheckSize(v.Data, v.ContentType); err == nil {
		if limits, err = blobLimits(ctx); limits != nil || err != nil {
			return limits, err
		}
		if len(v.Data) > maxInline {
			err = fmt.Errorf("got %d bytes, want at most %d: a push worker must reach the masters to send larger values", len(v.Data), maxInline)
		}
	}
	if err != nil {
		return nil, Permanent(fmt.Errorf("%s: %w", name, err))
	}
	return nil, nil
}

// uploadStepIfLarge uploads a large step result as a blob, and replaces the result in step with the
// reference.
func (wf *workflowRun) uploadStepIfLarge(ctx context.Context, step *taskraftv1.StepDone) error {
	if len(step.GetResult()) <= maxInlineStepBytes {
		return nil
	}
	name := fmt.Sprintf("result of step %q", step.GetName())
	limits, err := checkValueSize(ctx, name, Result{Data: step.GetResult(), ContentType: step.GetContentType()}, maxInlineStepBytes)
	if limits != nil {
		step.ResultBlob, err = uploadBlob(ctx, step.GetResult(), 0)
		step.Result = nil
	}
	return err
}

// checkCall validates the spec of a child task or a restart, and reports whether its payload has to
// be uploaded as a blob.
func checkCall(ctx context.Context, name string, t *taskraftv1.TaskSpec) (large bool, _ error) {
	if size := len(t.GetPayload()); size > blobcall.AlwaysInlineBytes && t.GetBroadcast() == nil {
		limits, err := checkValueSize(ctx, name+": payload", Result{Data: t.GetPayload(), ContentType: t.GetContentType()}, maxFollowUpBytes)
		if err != nil {
			return false, err
		}
		large = limits != nil && (size > int(limits.GetMaxPayload()) || proto.Size(t) > maxFollowUpBytes)
		if large {
			t = proto.CloneOf(t)
			t.Payload = nil
		}
	}
	if err := checkFollowUps([]*taskraftv1.TaskSpec{t}); err != nil {
		return false, Permanent(fmt.Errorf("%s: %w", name, err))
	}
	return large, nil
}

// uploadLargePayloads uploads the large payloads of the child tasks that the waits in parks start.
// It returns a copy of parks with blob references in place of those payloads. The blobs belong to
// the current attempt. The originals are not modified, because a handler that stays alive may have
// to send them again in a later attempt.
func uploadLargePayloads(ctx context.Context, parks []*taskraftv1.Park) ([]*taskraftv1.Park, error) {
	parks = slices.Clone(parks)
	for i, p := range parks {
		if len(p.GetCall().GetPayload()) <= blobcall.AlwaysInlineBytes {
			continue
		}
		large, err := checkCall(ctx, p.GetName(), p.GetCall())
		if large {
			parks[i] = proto.CloneOf(p)
			parks[i].Call.Payload = nil
			parks[i].Call.PayloadBlob, err = uploadBlob(ctx, p.GetCall().GetPayload(), 0)
		}
		if err != nil {
			return nil, err
		}
	}
	return parks, nil
}
