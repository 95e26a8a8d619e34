package rpc

import (
	"context"
	"regexp"
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// cannotRunErrorPatterns match the error texts which mean that a worker has no handler for a kind,
// or cannot run a program. SDKs that support only feature level 1 report these cases as failures,
// because they cannot hand a task back with a reason.
var cannotRunErrorPatterns = []struct {
	permanent bool
	text      *regexp.Regexp
}{
	{false, regexp.MustCompile(`^no handler for kind "(?:[^"\\]|\\.)*" at worker [^ ]+$`)},
	{true, regexp.MustCompile(`^program "(?:[^"\\]|\\.)*" is not allowed at this worker$`)},
	{true, regexp.MustCompile(`^program "(?:[^"\\]|\\.)*": (?:executable file not found in \$PATH|no such file or directory|permission denied)$`)},
	{true, regexp.MustCompile(`^program "(?:[^"\\]|\\.)*": [^ ]+ is (?:a directory|not a regular file|not executable|writable by everybody)$`)},
	{true, regexp.MustCompile(`^start [^:]+: fork/exec [^:]+: (?:no such file or directory|permission denied|exec format error)$`)},
}

// isCannotRun reports whether a failure means that this particular worker is unable to run the
// task, for example because it has no handler for the task's kind. It decides that from the error
// text.
func isCannotRun(f *taskraftv1.Failure) bool {
	text := f.GetError()
	if f.GetSnooze() || f.GetRetryAfter() != nil || len(f.GetResult()) > 0 ||
		(!strings.HasPrefix(text, "no handler ") && !strings.HasPrefix(text, "program ") && !strings.HasPrefix(text, "start ")) {
		return false
	}
	for _, r := range cannotRunErrorPatterns {
		if f.GetPermanent() == r.permanent && r.text.MatchString(text) {
			return true
		}
	}
	return false
}

// parseFailureReport converts a failure that a worker sends in its own call.
func (s *Server) parseFailureReport(ctx context.Context, f *taskraftv1.Failure) (unsuccessfulReport, error) {
	if isSuspension(f) {
		item, err := s.parseAndAuthorizeSuspension(ctx, f)
		return unsuccessfulReport{failure: item}, err
	}
	var t *fsm.Task
	// Look the task up only in this case. The failure will be converted to a release (the worker
	// hands the task back), which may need to name the task's program.
	if isCannotRun(f) {
		t = s.localTask(ctx, f.GetTask())
	}
	return s.parseFailureAtFeatureLevel(s.node.FeatureLevel(), t, f)
}

// parseReleaseReport converts a Handback to its log form. With a Handback, a worker returns a task
// to its queue without a result. The task is looked up only if the Handback gives a reason.
func (s *Server) parseReleaseReport(ctx context.Context, h *taskraftv1.Handback) (unsuccessfulReport, error) {
	if h.GetReason() == taskraftv1.HandbackReason_HANDBACK_REASON_UNSPECIFIED {
		return unsuccessfulReport{release: newRelease(h.GetTask(), h.GetFence())}, nil
	}
	return s.parseReleaseAtFeatureLevel(s.node.FeatureLevel(), s.localTask(ctx, h.GetTask()), h)
}

// unsuccessfulReport is the log form of a report of an attempt that did not succeed. Only one of
// its fields is set.
type unsuccessfulReport struct {
	failure *fsmpb.Failure
	release *fsmpb.Handback
}

// parseFailureAtFeatureLevel converts a worker's failure report to its log form. t is the task, or
// nil if it was not looked up. From feature level 2 on, a failure which means that the worker
// cannot run the task is converted to a release: the worker hands the task back instead of failing
// it.
func (s *Server) parseFailureAtFeatureLevel(level uint32, t *fsm.Task, f *taskraftv1.Failure) (unsuccessfulReport, error) {
	if isSuspension(f) {
		item, err := s.parseSuspension(level, f)
		return unsuccessfulReport{failure: item}, err
	}
	if level >= feature.TaskMatching && isCannotRun(f) {
		return s.parseReleaseAtFeatureLevel(level, t, &taskraftv1.Handback{
			Task: f.GetTask(), Fence: f.GetFence(), Reason: taskraftv1.HandbackReason_CANNOT_RUN, Detail: f.GetError(),
		})
	}
	item, err := s.parseFailure(f)
	if err == nil {
		item.Elsewhere = f.GetElsewhere() && level >= feature.Avoidance
		addFailedStep(level, item, f)
		if level >= feature.Holds {
			item.Hold = uint32(holdScopes[f.GetHold()])
		}
	}
	return unsuccessfulReport{failure: item}, err
}

// parseReleaseAtFeatureLevel converts a release, by which a worker hands a task back without
// finishing it, to its log form. t is the task, and may be nil.
//
// At feature level 1 the log cannot store a release's reason. A release with a reason then becomes
// a failure, because otherwise the same worker would immediately get the task again.
func (s *Server) parseReleaseAtFeatureLevel(level uint32, t *fsm.Task, h *taskraftv1.Handback) (unsuccessfulReport, error) {
	reason := fsm.HandbackStopped
	switch h.GetReason() {
	case taskraftv1.HandbackReason_CANNOT_RUN:
		reason = fsm.HandbackCannotRun
	case taskraftv1.HandbackReason_UNWELL:
		reason = fsm.HandbackUnwell
	default: // treat an unknown, newer reason as a plain release
		return unsuccessfulReport{release: newRelease(h.GetTask(), h.GetFence())}, nil
	}
	if level < feature.TaskMatching {
		item, err := s.parseFailure(&taskraftv1.Failure{Task: h.GetTask(), Fence: h.GetFence(), Error: h.GetDetail()})
		return unsuccessfulReport{failure: item}, err
	}
	out := &fsmpb.Handback{Task: h.GetTask(), Fence: h.GetFence(), Reason: uint32(reason), Detail: fsm.Clip(h.GetDetail(), fsm.MaxError)}
	if reason == fsm.HandbackCannotRun && t != nil && t.Program == "" {
		out.Program = commandProgram(t.Kind, t.ContentType, t.Payload)
	}
	return unsuccessfulReport{release: out}, nil
}

// localTask returns a task from this master's state, which may be stale. It returns nil if the task
// is missing or the read fails.
func (s *Server) localTask(ctx context.Context, id uint64) (t *fsm.Task) {
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { t, _ = m.Task(id) })
	if err != nil {
		return nil
	}
	return t
}
