package worker

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/input/retryafter"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxErrorBytes       = 4 << 10 // bytes kept of an error
	maxContentTypeBytes = 128     // bytes
	maxStackBytes       = 2 << 10 // bytes of a panic's stack

	maxFollowUps     = 100
	maxFollowUpBytes = 128 << 10

	// minDelay is the shortest delay that the masters accept from a handler.
	minDelay = time.Millisecond
)

// report is the result of one attempt, as the worker sends it. Exactly one of complete, fail
// and release is set.
type report struct {
	complete    *taskraftv1.Completion
	fail        *taskraftv1.Failure
	release     *taskraftv1.Handback
	rerun       *history // instead of a report: the handler runs again in this attempt
	pauseReason string   // why the worker must pause; empty if it need not
	cause       error    // of fail, for the log; nil if fail has only a text
}

func (r *report) verb() Verb {
	switch {
	case r.complete != nil:
		return VerbComplete
	case r.fail != nil:
		return VerbFail
	}
	return VerbRelease
}

// size is about how many bytes the report takes in a message.
func (r *report) size() int {
	const fixed = 32
	if r.complete == nil {
		waits := proto.Size(r.fail.GetPark()) + proto.Size(r.fail.GetSuspend()) + proto.Size(r.fail.GetRestart())
		return fixed + len(r.fail.GetResult()) + len(r.fail.GetError()) + len(r.fail.GetStep()) + waits + len(r.release.GetDetail())
	}
	n := fixed + len(r.complete.GetResult())
	for _, spec := range r.complete.GetFollowUp() {
		n += proto.Size(spec)
	}
	for _, ref := range r.complete.GetAttachments() {
		n += len(ref)
	}
	for _, s := range r.complete.GetSignals() {
		n += proto.Size(s)
	}
	return n
}

// buildReport turns a handler's return into a report.
func buildReport(a *attempt, res Result, err error, maxResult int) report {
	t := &a.task
	if err == nil {
		if err = checkResult(res, maxResult); err == nil {
			c := &a.success
			c.Task, c.Fence, c.Result, c.ContentType, c.FollowUp = t.ID, t.Fence, res.Data, res.ContentType, res.FollowUp
			return report{complete: c}
		}
		res, err = Result{}, Permanent(err)
	}
	permanent := IsPermanent(err)
	if cause := a.ctx.cancelCause(); (cause == ErrDraining || errors.Is(cause, ErrLost) || errors.Is(err, ErrDraining)) && !permanent {
		return releaseReport(t) // it did not fail by itself
	}
	if _, outage := errors.AsType[outageError](err); outage && !permanent {
		return outageReport(t, err)
	}
	if cause := releaseReason(err); cause != 0 && !permanent {
		r := releaseReport(t)
		r.release.Reason, r.release.Detail = cause, truncateUTF8(err.Error(), maxReleaseDetailBytes)
		if cause == taskraftv1.HandbackReason_UNWELL {
			r.pauseReason = cmp.Or(r.release.Detail, "unwell")
		}
		return r
	}
	f := &taskraftv1.Failure{Task: t.ID, Fence: t.Fence, Error: truncateUTF8(err.Error(), maxErrorBytes)}
	_, f.Elsewhere = errors.AsType[elsewhereError](err)
	if permanent {
		f.Permanent = true
	} else if s, ok := errors.AsType[snoozeError](err); ok {
		f.Snooze, f.RetryAfter = true, clampDelay(s.d)
	} else if r, ok := errors.AsType[retryError](err); ok {
		f.RetryAfter = clampDelay(r.after)
	}
	if checkResult(res, maxResult) == nil {
		f.Result, f.ContentType = res.Data, res.ContentType
	}
	return report{fail: f, cause: err}
}

// outageReport returns a report that uses no attempt. The masters store the cause only of an UNWELL
// release, and count several of those in a row as a failure, so only the first attempt reports one.
func outageReport(t *Task, err error) report {
	r, cause := releaseReport(t), cmp.Or(truncateUTF8(err.Error(), maxReleaseDetailBytes), "outage")
	if s, ok := errors.AsType[snoozeError](err); ok {
		r = report{fail: &taskraftv1.Failure{Task: t.ID, Fence: t.Fence, Error: cause, Snooze: true, RetryAfter: clampDelay(s.d)}}
	} else if t.Attempt == 1 {
		r.release.Reason, r.release.Detail = taskraftv1.HandbackReason_UNWELL, cause
	}
	r.pauseReason = cause
	return r
}

func clampDelay(d time.Duration) *durationpb.Duration {
	return durationpb.New(min(max(d, minDelay), retryafter.MaxDelay))
}

func releaseReport(t *Task) report {
	return report{release: &taskraftv1.Handback{Task: t.ID, Fence: t.Fence}}
}

// checkResult finds what a master would refuse, which would end the stream.
func checkResult(res Result, maxResult int) error {
	if len(res.Data) > maxResult {
		return fmt.Errorf("result of %d bytes, want at most %d", len(res.Data), maxResult)
	}
	if len(res.ContentType) > maxContentTypeBytes || !isValidName(res.ContentType) {
		return fmt.Errorf("content type %.64q of the result: want at most %d bytes of printable UTF-8", res.ContentType, maxContentTypeBytes)
	}
	return checkFollowUps(res.FollowUp)
}

// isValidName reports whether masters take a text as a name: UTF-8 without control characters.
func isValidName(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f })
}

// checkFollowUps finds what a master would refuse in any case.
func checkFollowUps(specs []*taskraftv1.TaskSpec) error {
	size := 0
	for i, s := range specs {
		b, err := proto.Marshal(s) // text that is not UTF-8 would end the stream
		if err != nil {
			return fmt.Errorf("follow-up %d: %w", i, err)
		}
		size += len(b)
		if s.GetRequestId() != "" || len(s.GetAfter())+len(s.GetAfterItems())+len(s.GetOnSuccess())+len(s.GetOnDead()) > 0 {
			return fmt.Errorf("follow-up %d has a request id, parents or follow-ups of its own", i)
		}
	}
	if len(specs) > maxFollowUps || size > maxFollowUpBytes {
		return fmt.Errorf("%d follow-ups of %d bytes, want at most %d and %d bytes", len(specs), size, maxFollowUps, maxFollowUpBytes)
	}
	return nil
}

// truncateUTF8 cuts s to at most n bytes of valid UTF-8.
func truncateUTF8(s string, n int) string {
	s = strings.ToValidUTF8(s[:min(len(s), n)], "�")
	for len(s) > n {
		_, size := utf8.DecodeLastRuneInString(s)
		s = s[:len(s)-size]
	}
	return s
}

// panicError is a handler's panic as a failure.
func panicError(p any) error {
	stack := string(debug.Stack())
	// The frames above the panic are this package's and the runtime's.
	if i := strings.Index(stack, "\npanic("); i >= 0 {
		stack = stack[i+1:]
	}
	return fmt.Errorf("%w: %v\n\n%s", errPanicked, p, truncateUTF8(stack, maxStackBytes))
}
