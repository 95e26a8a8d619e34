package worker

import (
	"cmp"
	"context"
	"fmt"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Limits on the number and size of the steps in a task's history.
const (
	maxSteps         = 20_000
	maxStepBytes     = 2 << 20
	maxStepBlobBytes = 64 << 20
)

// historySize measures the steps of a history for the history's limits.
type historySize struct {
	bytes          int // inline bytes, which exclude blobs
	blobBytes      int // size of the blob results, except those of child tasks
	resultBytes    int // how many of the inline bytes are results of step functions
	requestIDBytes int // size of the signals' request ids, which bytes excludes

	earlySignalCount int // number of signals that arrived before the handler waited for them
	earlySignalBytes int // how many of the inline bytes are signals that arrived before their waits
}

func (z *historySize) add(s *taskraftv1.Step) {
	result := cmp.Or(len(s.GetResultBlob()), len(s.GetResult()))
	size := len(s.GetName()) + len(s.GetContentType()) + result
	if !s.GetOmitted() {
		size += len(s.GetError())
		z.blobBytes += blobref.Size(s.GetResultBlob())
	}
	z.bytes += size
	z.requestIDBytes += len(s.GetRequestId())
	switch s.GetKind() {
	case taskraftv1.StepKind_STEP_RUN:
		z.resultBytes += result
	case taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
		if s.GetError() == "" && s.GetSince() == nil {
			z.earlySignalCount++
			z.earlySignalBytes += size
		}
	}
}

// exceededLimit checks a history against the limits. z is the history's size, and count is its number of
// steps. It returns a description of the limit that is exceeded, or "" if there is none.
func (z historySize) exceededLimit(count int) string {
	// A task may have maxStepBytes of inline results in addition to its blobs. Only the excess counts
	// against the limit for blobs.
	results := z.blobBytes + max(z.resultBytes-maxStepBytes, 0)
	switch {
	case results >= maxStepBlobBytes:
		return fmt.Sprintf("%d MiB of results", maxStepBlobBytes>>20)
	case count-z.earlySignalCount > maxSteps || z.bytes-z.earlySignalBytes-z.resultBytes >= maxStepBytes:
		return fmt.Sprintf("%d steps and %d MiB of names, errors and signals", maxSteps, maxStepBytes>>20)
	}
	return ""
}

// reserveSteps reserves capacity in the history for n more steps or waits. Callers use it before
// any of those has an effect. The limits do not apply while a saga compensates.
func (wf *workflowRun) reserveSteps(ctx context.Context, name string, n int) error {
	wf.mu.Lock()
	exempt := wf.compensating > 0
	wf.stepCount += n
	count, size := wf.stepCount, wf.size
	wf.mu.Unlock()
	if exempt {
		return nil
	}
	wf.warnIfNearlyFull(ctx)
	limit := size.exceededLimit(count)
	if limit == "" {
		return nil
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.stepCount -= n
	return Permanent(fmt.Errorf("step %q was not started: a task can have %s; continue with a restart", name, limit))
}
