package schedulecmd

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// newestFinishedRun returns the finished run that was created last, or nil. A schedule's last_run is the one
// that finished last, which after a retry or an overlap can be an older one.
func newestFinishedRun(s *taskraftv1.Schedule) *taskraftv1.ScheduleRun {
	newest := s.GetLastRun()
	for _, r := range s.GetHistory() {
		if r.GetTask() > newest.GetTask() {
			newest = r
		}
	}
	return newest
}

// lastTaskOutcome returns the state of a listed schedule's last task. While that task is unfinished, a
// failure of the run before it is added. If the state cannot be read, the rest of the list is still useful.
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
	} else { // the lists of runs are limited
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

// lastRejectionReason returns why a listed schedule's latest fire time was rejected; "" if it was not.
func lastRejectionReason(ctx context.Context, c *client.Client, listed *taskraftv1.Schedule) string {
	if listed.GetRefusedTotal() == 0 {
		return ""
	}
	s, _ := c.Schedule(ctx, listed.GetName(), 1) // after an error it has no history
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
