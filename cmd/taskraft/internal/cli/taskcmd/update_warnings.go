package taskcmd

import (
	"context"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// warnIfLeavingOrderedQueue warns if t is moved out of an ordered queue that is not paused. The
// parameter to is the destination queue. It skips the queues in checked, and adds each queue that
// it looks up.
func warnIfLeavingOrderedQueue(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task, to string, checked map[string]bool) {
	from := t.GetSpec().GetQueue()
	if to == "" || to == from || t.GetSpec().GetConcurrencyKey() == "" || checked[from] {
		return
	}
	checked[from] = true
	if q, err := c.Queue(ctx, from); err == nil && q.GetSettings().GetOrdered() > taskraftv1.Ordering_ORDERING_OFF && !q.GetPaused() {
		a.Warn("queue %s is ordered, but tasks that move and tasks that stay do not wait for each other: to keep a key in order, pause the queue and move all of the key's tasks", from)
	}
}

// warnAboutMove reads tasks by id, and calls warnIfLeavingOrderedQueue for each. It ignores errors,
// because the change itself reports them.
func warnAboutMove(ctx context.Context, a *app.App, c *client.Client, ids []uint64, to string) {
	if to == "" {
		return
	}
	checked := make(map[string]bool)
	_ = visitTasks(ctx, a, c, ids, func(t *taskraftv1.Task) {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		warnIfLeavingOrderedQueue(ctx, a, c, t, to, checked)
	})
}

// maxSampledTasks is how many of the newest matching tasks warnAboutMatches checks.
const maxSampledTasks = 1000

// warnAboutMatches is called before a bulk update or retry. It warns if matching tasks would leave
// an ordered queue for the queue to. It ignores errors, because the operation itself reports them. A
// filter without a state selects the tasks in defaultStates.
func warnAboutMatches(ctx context.Context, a *app.App, c *client.Client, filter string, defaultStates []string, to string) {
	if to == "" {
		return
	}
	if !hasStateTerm(filter) {
		filter += " " + client.TaskFilter{States: defaultStates}.String()
	}
	// Ignore a failure to reach the leader, because the update or retry then fails and reports it.
	a.CatchUp(ctx, c)
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	seen := 0
	checked := make(map[string]bool)
	for t, err := range c.List(ctx, filter) {
		seen++
		if err != nil || seen > maxSampledTasks {
			return
		}
		warnIfLeavingOrderedQueue(ctx, a, c, t, to, checked)
	}
}
