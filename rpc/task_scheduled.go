package rpc

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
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

// countScheduled counts the Scheduled tasks that match a filter, by the reason why they wait.
func countScheduled(m *fsm.Machine, f *fsmpb.TaskFilter) (counts fsm.ScheduledCounts) {
	if f.ScheduledFor != 0 {
		counts[f.ScheduledFor] = int64(m.Count(f))
		return counts
	}
	if f.Group != 0 { // the filter selects dead tasks
		return counts
	}
	narrow := proto.CloneOf(f)
	for reason := fsm.ForDelay; reason <= fsm.ForWorkflow; reason++ {
		narrow.ScheduledFor = uint32(reason)
		counts[reason] = int64(m.Count(narrow))
	}
	return counts
}

// toAPIScheduledCounts returns nil if all counts are 0.
func toAPIScheduledCounts(counts fsm.ScheduledCounts) *taskraftv1.ScheduledCounts {
	if counts == (fsm.ScheduledCounts{}) {
		return nil
	}
	return &taskraftv1.ScheduledCounts{
		Delay: uint64(counts[fsm.ForDelay]), Retry: uint64(counts[fsm.ForRetry]), Snooze: uint64(counts[fsm.ForSnooze]),
		Parents: uint64(counts[fsm.ForParents]), Workflow: uint64(counts[fsm.ForWorkflow]),
	}
}
