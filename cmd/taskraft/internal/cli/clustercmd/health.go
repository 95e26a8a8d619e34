package clustercmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func clusterHealthCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "health [flags]", Short: "Run health checks on the cluster",
		Long: `Check every master and worker, and print one line per finding. The checks cover a quorum
that cannot survive another failure, unreachable or lagging masters, full or slow disks,
clock skew, state divergence, disconnected workers, tasks that no worker can run, and
unfinished upgrades. Workers and queues are skipped if your token does not have permission
to see them.

The exit code is 1 if there is a problem, 7 if there is no leader, and 0 if there are only
notes.`,
		Example: "  taskraft cluster health && next-master",
		Rows:    a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return runHealthChecks(ctx, a, c) })
		},
	})
}

func runHealthChecks(ctx context.Context, a *app.App, c *client.Client) error {
	view := survey.Collect(ctx, a, c)
	var members []*taskraftv1.Member
	var workers []*taskraftv1.Worker
	var queues []*taskraftv1.Queue
	var denied app.DeniedReads
	if view.Leader != "" {
		members = view.Examine(ctx, c)
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		var err error
		workers, err = c.Workers(ctx, false)
		if err := denied.IgnoreDenied("workers", err); err != nil {
			return err
		}
		queues, err = c.Queues(ctx)
		if err := denied.IgnoreDenied("queues", err); err != nil {
			return err
		}
	}
	found := checkHealth(view, members, workers, &denied)
	found.CheckQueues(queues)
	for i := range found.Findings { // strip control characters from the JSON output too
		found.Findings[i].Text = show.Clean(found.Findings[i].Text)
	}
	err := a.PrintFindings(found)
	if view.Leader == "" {
		if err := survey.CheckTrust(ctx, c); err != nil {
			return err
		}
		return exit.Silent(exit.NoLeader)
	}
	return err
}

// checkHealth checks the masters' own status, the leader's view of them, and the workers.
func checkHealth(v *survey.Cluster, members []*taskraftv1.Member, workers []*taskraftv1.Worker, denied *app.DeniedReads) *healthcheck.List {
	c := &healthcheck.Cluster{Leader: v.Leader, Members: members, Given: true}
	for _, m := range v.Masters {
		c.Masters = append(c.Masters, healthcheck.Master{Name: m.Name, Address: m.Address, Error: m.Error, Lag: m.Lag, Status: m.Answer, Sees: m.Sees, Stalled: m.Stalled})
	}
	l := new(healthcheck.List)
	l.CheckMasters(c)
	l.CheckWorkers(workers)
	app.AddDeniedNote(l, denied)
	l.Summary = fmt.Sprintf("%s, %s leads", phrase.Plural(len(v.Masters), "master"), v.Leader)
	if !slices.Contains(denied.What, "workers") {
		l.Summary += ", " + phrase.Plural(len(workers), "worker")
	}
	return l
}
