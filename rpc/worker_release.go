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

// SDKs that were released with feature level 1 know no hand-back with a reason: where a worker has no
// handler for a kind, or no such program, it reports a failure with one of these texts.
var cannotRunPatterns = []struct {
	permanent bool
	text      *regexp.Regexp
}{
	{false, regexp.MustCompile(`^no handler for kind "(?:[^"\\]|\\.)*" at worker [^ ]+$`)},
	{true, regexp.MustCompile(`^program "(?:[^"\\]|\\.)*" is not allowed at this worker$`)},
	{true, regexp.MustCompile(`^program "(?:[^"\\]|\\.)*": (?:executable file not found in \$PATH|no such file or directory|permission denied)$`)},
	{true, regexp.MustCompile(`^program "(?:[^"\\]|\\.)*": [^ ]+ is (?:a directory|not a regular file|not executable|writable by everybody)$`)},
	{true, regexp.MustCompile(`^start [^:]+: fork/exec [^:]+: (?:no such file or directory|permission denied|exec format error)$`)},
}

// isCannotRun reports whether a failure says that its worker cannot run the task.
func isCannotRun(f *taskraftv1.Failure) bool {
	text := f.GetError()
	if f.GetSnooze() || f.GetRetryAfter() != nil || len(f.GetResult()) > 0 ||
		!strings.HasPrefix(text, "no handler ") && !strings.HasPrefix(text, "program ") && !strings.HasPrefix(text, "start ") {
		return false
	}
	for _, r := range cannotRunPatterns {
		if f.GetPermanent() == r.permanent && r.text.MatchString(text) {
			return true
		}
	}
	return false
}

// parseFailureReport converts a failure that a worker reports.
func (s *Server) parseFailureReport(ctx context.Context, f *taskraftv1.Failure) (unsuccessfulReport, error) {
	if isSuspension(f) {
		item, err := s.parseSuspensionForCaller(ctx, f)
		return unsuccessfulReport{failure: item}, err
	}
	if !isCannotRun(f) && !f.GetElsewhere() {
		item, err := s.parseFailure(f)
		return unsuccessfulReport{failure: item}, err
	}
	return s.parseFailureAtLevel(s.node.FeatureLevel(), s.localTask(ctx, f.GetTask()), f)
}

// parseReleaseReport converts a hand-back that a worker reports.
func (s *Server) parseReleaseReport(ctx context.Context, h *taskraftv1.Handback) (unsuccessfulReport, error) {
	if h.GetReason() == taskraftv1.HandbackReason_HANDBACK_REASON_UNSPECIFIED {
		return unsuccessfulReport{release: newHandback(h.GetTask(), h.GetFence())}, nil
	}
	return s.parseReleaseAtLevel(s.node.FeatureLevel(), s.localTask(ctx, h.GetTask()), h)
}

// unsuccessfulReport is a report of an attempt without success: one of the two.
type unsuccessfulReport struct {
	failure *fsmpb.Failure
	release *fsmpb.Handback
}

// parseFailureAtLevel converts a failure. From feature level 2 on, one that says that the worker cannot run the
// task is a hand-back.
func (s *Server) parseFailureAtLevel(level uint32, t *fsm.Task, f *taskraftv1.Failure) (unsuccessfulReport, error) {
	if isSuspension(f) {
		item, err := s.parseSuspension(level, f)
		return unsuccessfulReport{failure: item}, err
	}
	if level >= feature.TaskMatching && isCannotRun(f) {
		return s.parseReleaseAtLevel(level, t, &taskraftv1.Handback{
			Task: f.GetTask(), Fence: f.GetFence(), Reason: taskraftv1.HandbackReason_CANNOT_RUN, Detail: f.GetError(),
		})
	}
	item, err := s.parseFailure(f)
	if err == nil {
		item.Elsewhere = f.GetElsewhere() && level >= feature.Avoidance
	}
	return unsuccessfulReport{failure: item}, err
}

// parseReleaseAtLevel converts a hand-back of t, which may be nil. At feature level 1 the log has no reasons
// for one: then a hand-back with a reason is a failure, since the same worker would get the task
// again at once.
func (s *Server) parseReleaseAtLevel(level uint32, t *fsm.Task, h *taskraftv1.Handback) (unsuccessfulReport, error) {
	reason := fsm.HandbackStopped
	switch h.GetReason() {
	case taskraftv1.HandbackReason_CANNOT_RUN:
		reason = fsm.HandbackCannotRun
	case taskraftv1.HandbackReason_UNWELL:
		reason = fsm.HandbackUnwell
	default: // a newer reason is at least a hand-back
		return unsuccessfulReport{release: newHandback(h.GetTask(), h.GetFence())}, nil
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

// localTask returns a task that a worker reports on as this master has it, or nil.
func (s *Server) localTask(ctx context.Context, id uint64) (t *fsm.Task) {
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { t, _ = m.Task(id) })
	if err != nil {
		return nil
	}
	return t
}
