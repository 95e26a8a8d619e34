package taskview

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxShownParents is the maximum number of parents that are listed by id. For more, only their
// count is shown.
const maxShownParents = 8

// describeParents lists the tasks that a task depends on.
func describeParents(spec *taskraftv1.TaskSpec) string {
	if len(spec.GetAfter()) == 0 {
		return ""
	}
	out := phrase.Plural(len(spec.GetAfter()), "task")
	if len(spec.GetAfter()) <= maxShownParents {
		out = strings.Trim(strings.Join(strings.Fields(fmt.Sprint(spec.GetAfter())), ", "), "[]")
	}
	if spec.GetAfterPolicy() == taskraftv1.AfterPolicy_AFTER_RUN {
		out += ", even if they fail"
	}
	return out
}

// describeFollowUpOrigin names the task or batch of which t is a follow-up. It returns "" for a child
// task.
func describeFollowUpOrigin(t *taskraftv1.Task) string {
	switch {
	case t.GetCaller() != 0:
	case t.GetFollows() != 0:
		return fmt.Sprintf("task %d", t.GetFollows())
	case t.GetFollowsBatch() != 0:
		return fmt.Sprintf("batch %d", t.GetFollowsBatch())
	}
	return ""
}

// DescribeTargets summarizes how many of the workers that a broadcast was sent to have acknowledged
// it, have failed, or have not finished yet.
func DescribeTargets(b *taskraftv1.BroadcastState) string {
	if b == nil {
		return ""
	}
	out := fmt.Sprintf("%d acknowledged, %d failed, %d open, of %d", b.GetAcked(), b.GetFailed(), b.GetOpen(), b.GetTargets())
	if b.GetDeadline() != nil {
		out += ", until " + phrase.Timestamp(b.GetDeadline())
	}
	return out
}

// describeBroadcastTarget names the broadcast that a task carries out on one worker.
func describeBroadcastTarget(x *taskraftv1.TargetOf) string {
	if x == nil {
		return ""
	}
	return fmt.Sprintf("broadcast %d, for worker %s until %s", x.GetBroadcast(), show.Clean(x.GetWorkerId()), phrase.Timestamp(x.GetDeadline()))
}

// describeReplacement names the newer task that has replaced a debounced task.
func describeReplacement(t *taskraftv1.Task) string {
	if t.GetReplacedBy() == 0 {
		return ""
	}
	return fmt.Sprintf("task %d", t.GetReplacedBy())
}
