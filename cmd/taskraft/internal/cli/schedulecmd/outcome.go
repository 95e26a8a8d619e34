package schedulecmd

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// newestFinishedRun returns the most recently created run that has finished, or nil. A schedule's
// last_run is the run that finished last, which can be an older run after a retry or an overlap.
func newestFinishedRun(s *taskraftv1.Schedule) *taskraftv1.ScheduleRun {
	newest := s.GetLastRun()
	for _, r := range s.GetHistory() {
		if r.GetTask() > newest.GetTask() {
			newest = r
		}
	}
	return newest
}

// lastTaskOutcome describes the state of a listed schedule's last task. If that task is unfinished
// and the previous run failed, it mentions that too. It returns "unknown" instead of an error,
// because the rest of the list is still useful.
func lastTaskOutcome(ctx context.Context, c *client.Client, listed *taskraftv1.Schedule) string {
	if cause := lastRejectionReason(ctx, c, listed); cause != "" {
		return "rejected (" + cause + ")"
	}
	id, last := listed.GetLastTask(), listed.GetLastRun()
	if id == 0 {
		return ""
	}
	if last.GetTask() == id && last.GetState() == taskraftv1.TaskState_SUCCEEDED {
		return runState(last)
	}
	s, err := c.Schedule(ctx, listed.GetName(), 1)
	if err != nil {
		return "unknown"
	}
	var state taskraftv1.TaskState
	runs := slices.Concat(s.GetActiveRuns(), []*taskraftv1.ScheduleRun{s.GetLastRun()}, s.GetHistory())
	if i := slices.IndexFunc(runs, func(r *taskraftv1.ScheduleRun) bool { return r.GetTask() == id }); i >= 0 {
		state = runs[i].GetState()
	} else { // the schedule lists only some of its runs, so fetch the task itself
		t, err := c.Get(ctx, id)
		if err != nil {
			return "unknown"
		}
		state = t.GetState()
	}
	if previous := newestFinishedRun(s); previous.GetTask() < id && previous.GetState() == taskraftv1.TaskState_DEAD && !isTerminal(state) {
		return state.String() + " (previous DEAD)"
	}
	return state.String()
}

// lastRejectionReason returns why a listed schedule's latest fire time was rejected, or "" if it
// was not.
func lastRejectionReason(ctx context.Context, c *client.Client, listed *taskraftv1.Schedule) string {
	if listed.GetRefusedTotal() == 0 {
		return ""
	}
	s, _ := c.Schedule(ctx, listed.GetName(), 1) // after an error, s is nil and has no history
	for _, r := range s.GetHistory() {
		if cause := r.GetSkipped(); cause != "" && cause == s.GetLastRefusal() && r.GetFireTime().AsTime().After(s.GetLastTime().AsTime()) {
			return cause
		}
	}
	return ""
}

func isTerminal(state taskraftv1.TaskState) bool {
	return state == taskraftv1.TaskState_SUCCEEDED || state == taskraftv1.TaskState_DEAD || state == taskraftv1.TaskState_CANCELLED
}
