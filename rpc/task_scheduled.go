package rpc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// parseScheduledFor parses the value of the filter term scheduled_for.
func parseScheduledFor(value string) (uint32, error) {
	var names []string
	for reason := fsm.ForDelay; reason <= fsm.ForWorkflow; reason++ {
		names = append(names, reason.String())
	}
	name := strings.ToLower(value)
	i := slices.Index(names, name)
	if i < 0 {
		return 0, fmt.Errorf("scheduled_for %s: want one of %s%s", quoted(value), strings.Join(names, ", "), didYouMean(name, names))
	}
	return uint32(fsm.ForDelay) + uint32(i), nil
}

// selectsDeadGroup reports whether the filter's term error= selects DEAD tasks. Together with
// scheduled_for, that term selects retrying tasks instead.
func (f *taskFilter) selectsDeadGroup() bool { return f.Group != 0 && f.ScheduledFor == 0 }

// toAPIScheduledCounts returns nil if the queue has no Scheduled tasks.
func toAPIScheduledCounts(q *fsm.Queue) *taskraftv1.ScheduledCounts {
	if q.Counts[fsm.Scheduled] == 0 {
		return nil
	}
	count := func(reason fsm.ScheduledFor) uint64 { return uint64(q.ScheduledFor[reason]) }
	return &taskraftv1.ScheduledCounts{
		Delay: count(fsm.ForDelay), Retry: count(fsm.ForRetry), Snooze: count(fsm.ForSnooze),
		Parents: count(fsm.ForParents), Workflow: count(fsm.ForWorkflow),
	}
}
