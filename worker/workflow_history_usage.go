package worker

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ShouldRestart reports whether a workflow should call [Restart] soon, because it has used half of
// one of its history's limits: 10,000 steps, signals and waits, 1 MiB of their names, errors and
// signal payloads, or 32 MiB of step results. While the handler has a request that it has not
// replied to, it stays false up to five eighths of a limit. It returns false outside a handler.
//
// It counts only the steps and waits whose results the handler has received, so it returns the same
// at the same point of every replay. That includes the branches of a [Workflow], but not plain
// goroutines. Steps and waits inside a step are not counted, because a replay skips them.
func ShouldRestart(ctx context.Context) bool {
	wf, err := ensureRun(ctx)
	if err != nil {
		return false
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.askedToRestart = true
	if len(wf.inHand) > 0 { // a restart would drop these requests, so wait a while for a better moment
		return wf.consumed.reaches(5, 8)
	}
	return wf.consumed.reaches(1, 2)
}

// historyUsage measures a part of a history against each of its limits.
type historyUsage struct {
	entries     int
	bytes       int // names, errors, and signal payloads with their request ids
	resultBytes int
}

// reaches reports whether any measure has reached the given fraction of its limit.
func (u historyUsage) reaches(numerator, denominator int) bool {
	return u.entries >= maxSteps/denominator*numerator ||
		u.bytes >= maxStepBytes/denominator*numerator ||
		u.resultBytes >= maxStepBlobBytes/denominator*numerator
}

func (u *historyUsage) add(bytes, resultBytes int) {
	u.entries++
	u.bytes += bytes
	u.resultBytes += resultBytes
}

// addWait adds a signal, or the step that has ended another wait. The outcome of a child task does
// not count, because it stays in the child's record if it does not fit.
func (u *historyUsage) addWait(s *taskraftv1.Step) {
	size := len(s.GetName())
	if isSignal(s.GetKind()) {
		size += len(s.GetError()) + len(s.GetResult()) + len(s.GetRequestId())
	}
	u.add(size, 0)
}

// consumeWaits counts the waits of a future that the handler has selected, and the signals that
// they have skipped. A future counts once, however often it is selected.
func (wf *workflowRun) consumeWaits(c *selectCase) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	for _, p := range c.parts {
		if p.done != nil && !p.consumed {
			p.consumed = true
			wf.consumed.addWait(p.done)
		}
	}
	for _, skipped := range c.skipped {
		wf.consumed.addWait(skipped.step)
	}
}

// consumeStep counts a step that has returned err or a result of resultBytes, with the tries that
// have failed from firstTry on. It ignores an outcome that is not recorded.
func (wf *workflowRun) consumeStep(name string, firstTry uint32, resultBytes int, err error) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	failed, isStepError := errors.AsType[*StepError](err)
	switch {
	case err == nil:
		wf.consumed.add(len(name), resultBytes)
	case isStepError && failed.Step == name:
		wf.consumed.add(len(name)+len(failed.Text), 0)
	default:
		return
	}
	for index := firstTry; ; index++ {
		failure, _ := wf.history.find(stepID{taskraftv1.StepKind_STEP_FAILURE, name, index})
		if failure == nil || string(failure.GetResult()) == finalFailureResult {
			return
		}
		wf.consumed.add(len(name)+len(failure.GetError()), 0)
		wf.consumed.add(len(name), 0) // the backoff
	}
}

// warnIfNearlyFull warns once about a history that has passed three quarters of a limit. A full
// history rejects the signal that its workflow waits for, which then cannot reach its restart.
func (wf *workflowRun) warnIfNearlyFull(ctx context.Context) {
	wf.mu.Lock()
	count, size := wf.stepCount, wf.size
	wf.mu.Unlock()
	// Signals that arrive before their waits have separate limits of the same size.
	early := historyUsage{entries: size.earlySignalCount, bytes: size.earlySignalBytes}
	rest := historyUsage{
		entries:     count - early.entries,
		bytes:       size.bytes + size.requestIDBytes - early.bytes - size.resultBytes,
		resultBytes: size.blobBytes + size.resultBytes,
	}
	if early.reaches(3, 4) || rest.reaches(3, 4) {
		warnOnce(ctx, "limits", "the history has passed three quarters of a limit: restart the workflow when worker.ShouldRestart returns true")
	}
}
