package app

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// completionSampleTasks is how many of the newest tasks supply the completions of kinds and labels.
const completionSampleTasks = 200

// catchUpForCompletion spends up to half of the remaining time on catching up with the leader, and
// returns the option for a stale read. The read is up to date if the leader responded. Otherwise
// there is no warning, because shell completion cannot show one.
func catchUpForCompletion(ctx context.Context, c *client.Client) client.ReadOption {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	c.CatchUp(ctx)
	return client.WithStale()
}

// QueueNames completes the names of queues.
func QueueNames(ctx context.Context, c *client.Client) ([]string, error) {
	queues, err := c.Queues(ctx, catchUpForCompletion(ctx, c))
	return CollectStrings(queues, err, (*taskraftv1.Queue).GetName)
}

func scheduleNames(ctx context.Context, c *client.Client) ([]string, error) {
	schedules, err := c.Schedules(ctx, catchUpForCompletion(ctx, c))
	return CollectStrings(schedules, err, (*taskraftv1.Schedule).GetName)
}

func workerNames(ctx context.Context, c *client.Client) ([]string, error) {
	workers, err := c.Workers(ctx, false, catchUpForCompletion(ctx, c))
	return CollectStrings(workers, err, (*taskraftv1.Worker).GetWorkerId)
}

func masterNames(ctx context.Context, c *client.Client) ([]string, error) {
	members, err := c.Members(ctx)
	return CollectStrings(members, err, (*taskraftv1.Member).GetName)
}

func masterAddresses(ctx context.Context, c *client.Client) ([]string, error) {
	members, err := c.Members(ctx)
	return CollectStrings(members, err, (*taskraftv1.Member).GetGrpc)
}

// workerLabels completes the KEY=VALUE labels of workers, which a task can require.
func workerLabels(ctx context.Context, c *client.Client) ([]string, error) {
	workers, err := c.Workers(ctx, false, catchUpForCompletion(ctx, c))
	var out []string
	for _, w := range workers {
		for key, value := range w.GetLabels() {
			out = append(out, key+"="+value)
		}
	}
	return out, err
}

// resourceNames completes the names of the resources that workers offer, each followed by "=".
func resourceNames(ctx context.Context, c *client.Client) ([]string, error) {
	workers, err := c.Workers(ctx, false, catchUpForCompletion(ctx, c))
	var out []string
	for _, w := range workers {
		for name := range w.GetHas() {
			out = append(out, name+"=")
		}
	}
	return out, err
}

func kindNames(ctx context.Context, c *client.Client) ([]string, error) {
	tasks, _, err := c.ListPage(ctx, "", completionSampleTasks, "", catchUpForCompletion(ctx, c))
	return CollectStrings(tasks, err, func(t *taskraftv1.Task) string { return t.GetSpec().GetKind() })
}

func labelKeys(ctx context.Context, c *client.Client) ([]string, error) {
	tasks, _, err := c.ListPage(ctx, "", completionSampleTasks, "", catchUpForCompletion(ctx, c))
	var out []string
	for _, t := range tasks {
		for key := range t.GetSpec().GetLabels() {
			out = append(out, key+"=")
		}
	}
	return out, err
}

// ContextNames completes the name of a context.
func (a *App) ContextNames(context.Context, *client.Client) ([]string, error) {
	f, err := a.ReadContexts()
	if err != nil {
		return nil, err
	}
	return f.Names(), nil
}

// TokenNames completes the name of a token.
func (a *App) TokenNames(ctx context.Context, _ *client.Client) ([]string, error) {
	creds, err := a.Caller.Credentials("client")
	if err != nil {
		return nil, err
	}
	var names []string
	err = a.WithTokenClientFor(ctx, a.Config.Masters, creds, func(ctx context.Context, t *TokenClient) error {
		all, err := t.List(ctx)
		names, err = CollectStrings(all, err, (*taskraftv1.Token).GetName)
		return err
	})
	return names, err
}
