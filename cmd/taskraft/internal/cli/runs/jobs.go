package runs

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"regexp"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// jobsKeyPattern matches the concurrency key of a run with --jobs. Setting the queue's limit for
// that key overrides --jobs.
var jobsKeyPattern = regexp.MustCompile(`\d:run-[0-9a-f]{8}$`)

// LookupConcurrencyKey returns the queue of a run, and the concurrency key that enforces its --jobs. key
// is "" if the run has no such limit.
func LookupConcurrencyKey(ctx context.Context, c *client.Client, parts Parts) (queue, key string, err error) {
	t, err := c.Get(ctx, parts[len(parts)-1].GetFirstTask())
	if jobsKeyPattern.MatchString(t.GetSpec().GetConcurrencyKey()) {
		key = t.GetSpec().GetConcurrencyKey()
	}
	return cmp.Or(t.GetSpec().GetQueue(), "default"), key, err
}

// ResetJobs undoes `batch set --jobs`, which stores a limit for the run's concurrency key in the
// queue's settings. A queue can store only a limited number of such limits.
func ResetJobs(ctx context.Context, a *app.App, c *client.Client, parts Parts) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	queue, key, _ := LookupConcurrencyKey(ctx, c, parts)
	if key == "" {
		return
	}
	if q, _ := c.Queue(ctx, queue, client.WithLinearizable()); q.GetSettings().GetKeyLimits()[key] == 0 {
		return
	}
	if _, err := c.UpdateQueue(ctx, queue, client.QueueSettings{KeyLimits: map[string]uint32{key: 0}}); err != nil {
		a.Warn("the queue keeps the changed --jobs: remove it with taskraft queue set %s --key-limit %s=0: %v", queue, key, err)
	}
}

// WarnOfMissingSlots prints a notice if the queue's workers have fewer slots in total than jobs,
// the value of --jobs. It also warns if no worker serves the queue and its name is a program in
// PATH, because the user then probably meant GNU parallel's -q. It prints nothing if the token may
// not list workers.
func WarnOfMissingSlots(ctx context.Context, a *app.App, c *client.Client, queue string, jobs int) {
	_, lookPathErr := exec.LookPath(queue)
	if jobs < 2 && lookPathErr != nil {
		return
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	workers, err := c.Workers(ctx, false, client.WithLinearizable())
	slots := 0
	for _, w := range workers {
		serves := slices.ContainsFunc(w.GetQueues(), func(q *taskraftv1.QueueWeight) bool { return q.GetQueue() == queue })
		if serves && w.GetState() == taskraftv1.WorkerState_WORKER_ONLINE && (len(w.GetKinds()) == 0 || slices.Contains(w.GetKinds(), taskarg.ProgramKind)) {
			slots += int(w.GetSlots())
		}
	}
	if slots > 0 && slots < jobs {
		a.Info("taskraft: --jobs exceeds the %s of the queue's workers: add workers, or start them with more --slots", phrase.Plural(slots, "slot"))
	} else if slots == 0 && errors.Join(err, lookPathErr) == nil {
		a.Warn("no worker serves the queue %s: %s", queue, app.QuoteAdvice)
	}
}
