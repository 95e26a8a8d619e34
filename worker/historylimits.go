package worker

import (
	"cmp"
	"context"
	"fmt"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The limits of a task's history, below feature level 4 and from it on.
const (
	maxBasicSteps     = 1000
	maxBasicStepBytes = 1 << 20
	maxSteps          = 20_000
	maxStepBytes      = 2 << 20
	maxStepBlobBytes  = 64 << 20
)

// historySize adds up the steps of a history.
type historySize struct {
	bytes       int // without blobs
	blobBytes   int // of large results, except those of child tasks
	resultBytes int // the part of bytes that is the results of the handler's functions

	earlySignals int // that arrived before a wait asked for them
	earlyBytes   int // their part of bytes
}

func (z *historySize) add(s *taskraftv1.Step) {
	result := cmp.Or(len(s.GetResultBlob()), len(s.GetResult()))
	size := len(s.GetName()) + len(s.GetContentType()) + result
	if !s.GetOmitted() {
		size += len(s.GetError())
		z.blobBytes += blobref.Size(s.GetResultBlob())
	}
	z.bytes += size
	switch s.GetKind() {
	case taskraftv1.StepKind_STEP_RUN:
		z.resultBytes += result
	case taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
		if s.GetError() == "" && s.GetSince() == nil {
			z.earlySignals++
			z.earlyBytes += size
		}
	}
}

// exceededLimit returns the limit that keeps a history of count steps from growing at a feature level, or "".
func (z historySize) exceededLimit(count int, level uint32) string {
	maxCount, maxBytes := maxSteps, maxStepBytes
	bytes, results, counted := z.bytes, z.blobBytes, "results"
	switch {
	case level < feature.Workflows:
		maxCount, maxBytes = maxBasicSteps, maxBasicStepBytes
	case level >= feature.LongHistories:
		count -= z.earlySignals
		bytes -= z.earlyBytes + z.resultBytes
		results += max(z.resultBytes-maxStepBytes, 0) // that much has always fitted beside the blobs
		counted = "names, errors and signals"
	}
	switch {
	case results >= maxStepBlobBytes:
		return fmt.Sprintf("%d MiB of results", maxStepBlobBytes>>20)
	case count > maxCount || bytes >= maxBytes:
		return fmt.Sprintf("%d steps and %d MiB of %s", maxCount, maxBytes>>20, counted)
	}
	return ""
}

// reserveSteps makes room for n more steps or waits, before any of them has an effect.
func (h *history) reserveSteps(ctx context.Context, name string, n int) error {
	h.mu.Lock()
	exempt := h.compensating > 0
	h.stepCount += n
	count, size := h.stepCount, h.size
	h.mu.Unlock()
	if exempt {
		return nil
	}
	err := checkHistoryLimits(ctx, name, count, size)
	if err != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.stepCount -= n
	}
	return err
}

// checkHistoryLimits asks for the feature level only if the level that is known has no room for a history.
func checkHistoryLimits(ctx context.Context, name string, count int, size historySize) error {
	r := recorderFrom(ctx)
	if size.exceededLimit(count, r.level.Load()) == "" {
		return nil
	}
	if _, err := r.hasLevel(ctx, feature.LongHistories); err != nil {
		return err
	}
	if limit := size.exceededLimit(count, r.level.Load()); limit != "" {
		return Permanent(fmt.Errorf("step %q was not started: a task can have %s; continue with a restart", name, limit))
	}
	return nil
}
