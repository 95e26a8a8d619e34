package faktory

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

// handleQueueLatency handles the command QUEUE LATENCY. For each named queue, the reply has the
// number of seconds that its oldest ready job has waited.
func (c *conn) handleQueueLatency(ctx context.Context, names []string) (reply, error) {
	out := make(map[string]float64)
	for _, name := range names {
		if err := c.authorize(rights.Watch, queueName(name)); err != nil {
			return nil, err
		}
		out[name] = 0
	}
	now := c.s.cfg.Node.Now()
	err := c.s.readMonotonic(ctx, c.caller.scope(rights.Watch), func(m stateview.View) {
		for name := range out {
			if q := m.Queue(queueName(name)); q != nil && q.OldestReadyAt != 0 {
				out[name] = max(0, time.Duration(now-q.OldestReadyAt).Seconds())
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return jsonReply(out)
}

// queue handles QUEUE, which pauses or resumes queues, cancels their ready jobs, or reports their
// latency.
func (c *conn) queue(ctx context.Context, arg string) (reply, error) {
	args := strings.Fields(arg)
	if len(args) > 0 {
		args[0] = strings.ToUpper(args[0])
	}
	if len(args) > 0 && args[0] == "LATENCY" && !slices.Contains(args, "*") {
		return c.handleQueueLatency(ctx, args[1:])
	}
	verb := ""
	if len(args) > 1 {
		verb = map[string]string{"PAUSE": "pause", "RESUME": "resume", "REMOVE": "resume"}[args[0]]
	}
	if verb == "" {
		return nil, clientError("QUEUE: want PAUSE, RESUME, REMOVE or LATENCY, and names of queues")
	}
	var names []string
	for _, name := range args[1:] {
		if validFaktoryQueue.MatchString(name) { // a queue with an invalid name cannot exist
			names = append(names, queueName(name))
		}
	}
	if slices.Contains(args, "*") {
		if err := c.authorize(rights.Operate, auth.AnyQueue); err != nil {
			return nil, err
		}
		names = nil
		if err := c.s.readMonotonic(ctx, c.caller.scope(rights.Operate), func(m stateview.View) {
			for q := range m.Queues() {
				names = append(names, q.Name)
			}
		}); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, mutateTimeout)
	defer cancel()
	for _, name := range names {
		if args[0] == "REMOVE" { // as in Faktory, REMOVE also resumes the queue
			if err := c.cancelEnqueued(ctx, name); err != nil {
				return nil, err
			}
		}
		if err := c.s.call(ctx, c.caller, newAPIRequest("POST", "/v1/queues/"+url.PathEscape(name)+":"+verb, nil, nil)); err != nil && errorReason(err) != reason.QueueNotFound {
			return nil, err
		}
	}
	return okReply, nil
}

// cancelEnqueued cancels the ready tasks of a queue. Scheduled jobs and retries stay, because Faktory
// keeps them outside the queue.
func (c *conn) cancelEnqueued(ctx context.Context, queue string) error {
	in := &taskraftv1.CancelTasksRequest{Filter: "queue=" + queue + " state=READY", Reason: "queue removed"}
	return c.s.call(ctx, c.caller, newAPIRequest("POST", "/v1/tasks:cancel", in, nil))
}
