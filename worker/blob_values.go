package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Below feature level 6, whose masters bundle small results, step results above largeHistoryMaxInlineBytes are blobs too once a history
// has largeHistoryBytes inline.
const largeHistoryBytes, largeHistoryMaxInlineBytes = 1 << 20, 1 << 10

// reserveTimeout is how long ReserveResult retries a rejected upload.
const reserveTimeout = 5 * time.Second

// buildLargeReport is buildReport for a result that may have to be a blob.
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

// ReserveResult reports whether the cluster can spare the room for this result. It uploads a large result now, unless that
// would fill more than three quarters of the cluster's --blob-bytes, or a disk is nearly full. A result that is returned without
// it is stored in any case, and may delay other tasks. So use it for a result that has a smaller substitute, such as the details
// of a failure, which stay for as long as the DEAD task.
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

// uploadResultIfLarge returns the reference of a result, or "" if it is sent inline.
func (w *worker) uploadResultIfLarge(ctx context.Context, res Result) (string, error) {
	limits, err := checkValueSize(ctx, "result", res, w.cfg.MaxResult)
	if limits == nil || len(res.Data) <= int(limits.GetMaxResult()) {
		return "", err
	}
	return uploadBlob(ctx, res.Data, 0)
}

// checkValueSize returns the cluster's limits if a value can be a blob. Otherwise it may have up to inline bytes.
func checkValueSize(ctx context.Context, name string, v Result, maxInline int) (limits *taskraftv1.BlobStatus, err error) {
	if err = blobcall.CheckSize(v.Data, v.ContentType); err == nil {
		if limits, err = blobLimits(ctx); limits != nil || err != nil {
			return limits, err
		}
		err = blobcall.CheckInline(v.Data, maxInline)
	}
	if err != nil {
		return nil, Permanent(fmt.Errorf("%s: %w", name, err))
	}
	return nil, nil
}

// uploadStepIfLarge replaces a step's result with a reference if it is large.
func (h *history) uploadStepIfLarge(ctx context.Context, step *taskraftv1.StepDone) error {
	size := len(step.GetResult())
	if size <= maxInlineStepBytes && (size <= largeHistoryMaxInlineBytes || !h.mustSaveInlineSpace(ctx)) {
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

func (h *history) mustSaveInlineSpace(ctx context.Context) bool {
	h.mu.Lock()
	bytes := h.size.bytes
	h.mu.Unlock()
	return bytes > largeHistoryBytes && recorderFrom(ctx).recentLevel() < feature.LongHistories
}

// checkCall checks a child task or a restart, and reports whether its payload has to be a blob.
func checkCall(ctx context.Context, name string, t *taskraftv1.TaskSpec) (large bool, _ error) {
	if size := len(t.GetPayload()); size > blobcall.AlwaysInlineBytes && t.GetBroadcast() == nil {
		limits, err := checkValueSize(ctx, name+": payload", Result{Data: t.GetPayload(), ContentType: t.GetContentType()}, maxFollowUpBytes)
		if err != nil {
			return false, err
		}
		if large = limits != nil && (size > int(limits.GetMaxPayload()) || proto.Size(t) > maxFollowUpBytes); large {
			t = proto.CloneOf(t)
			t.Payload = nil
		}
	}
	if err := checkFollowUps([]*taskraftv1.TaskSpec{t}); err != nil {
		return false, Permanent(fmt.Errorf("%s: %w", name, err))
	}
	return large, nil
}

// uploadLargePayloads returns waits as the current attempt sends them, with references for large payloads. The originals keep
// their bytes, because a later attempt of a kept handler may have to send them.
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
