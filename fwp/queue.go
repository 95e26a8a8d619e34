package fwp

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// latency says for how many seconds the oldest job of each queue has waited.
func (c *conn) latency(ctx context.Context, names []string) (reply, error) {
	out := make(map[string]float64)
	for _, name := range names {
		if err := c.want(rights.Watch, queueName(name)); err != nil {
			return nil, err
		}
		out[name] = 0
	}
	now := c.s.cfg.Node.Now()
	err := c.s.readTold(ctx, c.caller.scope(rights.Watch), func(m stateview.View) {
		for name := range out {
			if q := m.Queue(queueName(name)); q != nil && q.OldestReadyAt != 0 {
				out[name] = max(0, time.Duration(now-q.OldestReadyAt).Seconds())
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return asJSON(out)
}

// queue pauses queues, resumes them or cancels what waits in them.
func (c *conn) queue(ctx context.Context, arg string) (reply, error) {
	words := strings.Fields(arg)
	if len(words) > 0 {
		words[0] = strings.ToUpper(words[0])
	}
	if len(words) > 0 && words[0] == "LATENCY" && !slices.Contains(words, "*") {
		return c.latency(ctx, words[1:])
	}
	verb := ""
	if len(words) > 1 {
		verb = map[string]string{"PAUSE": "pause", "RESUME": "resume", "REMOVE": "resume"}[words[0]]
	}
	if verb == "" {
		return nil, refused("QUEUE: want PAUSE, RESUME, REMOVE or LATENCY, and names of queues")
	}
	var names []string
	for _, name := range words[1:] {
		if faktoryQueue.MatchString(name) { // no queue has another name
			names = append(names, queueName(name))
		}
	}
	if slices.Contains(words, "*") {
		if err := c.want(rights.Operate, auth.AnyQueue); err != nil {
			return nil, err
		}
		names = nil
		if err := c.s.readTold(ctx, c.caller.scope(rights.Operate), func(m stateview.View) {
			for q := range m.Queues() {
				names = append(names, q.Name)
			}
		}); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, mutateWithin)
	defer cancel()
	for _, name := range names {
		if words[0] == "REMOVE" { // which also ends a pause, as in Faktory
			if err := c.cancelEnqueued(ctx, name); err != nil {
				return nil, err
			}
		}
		if err := c.s.call(ctx, c.caller, apiCall("POST", "/v1/queues/"+url.PathEscape(name)+":"+verb, nil, nil)); err != nil && reasonOf(err) != reason.QueueNotFound {
			return nil, err
		}
	}
	return ok, nil
}

// cancelEnqueued cancels the ready tasks of a queue. Scheduled jobs and retries stay, because Faktory
// keeps them outside the queue.
func (c *conn) cancelEnqueued(ctx context.Context, queue string) error {
	in := &taskraftv1.CancelTasksRequest{Filter: "queue=" + queue + " state=READY", Reason: "queue removed"}
	return c.s.call(ctx, c.caller, apiCall("POST", "/v1/tasks:cancel", in, nil))
}
