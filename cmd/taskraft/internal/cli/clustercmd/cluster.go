package clustercmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/startcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Command returns `taskraft cluster`.
func Command(a *app.App) *cobra.Command {
	return a.Group("cluster", "Inspect the cluster and manage its masters",
		startcmd.Command(a), clusterStatusCommand(a), clusterMembersCommand(a), clusterAddCommand(a), clusterRemoveCommand(a),
		clusterHealthCommand(a), clusterTransferCommand(a), clusterFinalizeCommand(a), clusterRetentionCommand(a), clusterCompactCommand(a), clusterLockCommand(a), clusterUnlockCommand(a), clusterDigestCommand(a), clusterRecoverCommand(a),
		clusterResumeCommand(a))
}

func clusterStatusCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "status [flags]", Short: "Show the status of every master",
		Long: `Show the status of the masters in --masters and of every other member that they report. The
exit code is 7 if there is no leader.`,
		Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				view := survey.Collect(ctx, a, c)
				if err := printCluster(a, view); err != nil {
					return err
				}
				if view.Leader == "" {
					if err := survey.CheckTrust(ctx, c); err != nil {
						return err
					}
					return exit.With(exit.NoLeader, healthcheck.RegainQuorumAdvice, "the cluster has no leader")
				}
				return nil
			})
		},
	})
}

func clusterMembersCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "members [flags]", Short: "List the cluster's members as the leader sees them", Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				members, err := membersSeenByLeader(ctx, a, c)
				if err != nil {
					return err
				}
				type M = *taskraftv1.Member
				list := show.NewList(a.Printer(), "members", M.GetName, []show.Column[M]{
					{Head: "NAME", Cell: M.GetName},
					{Head: "LEADER", Cell: func(m M) string { return phrase.YesNo(m.GetLeader()) }},
					{Head: "VOTER", Cell: func(m M) string { return phrase.YesNo(m.GetVoter()) }},
					{Head: "REACHABLE", Cell: func(m M) string { return phrase.YesNo(m.GetReachable()) }},
					{Head: "APPLIED", Drop: 1, Right: true, Cell: func(m M) string { return phrase.NonZero(m.GetAppliedIndex()) }},
					{Head: "CLOCK", Drop: 3, Right: true, Cell: func(m M) string { return show.Duration(m.GetClockOffset().AsDuration()) }},
					{Head: "GRPC", Full: true, Cell: M.GetGrpc},
					{Head: "RAFT", Full: true, Drop: 2, Cell: M.GetRaft},
					{Head: "VERSION", Drop: 4, Cell: M.GetVersion},
					{Head: "LEVEL", Right: true, Wide: true, Cell: func(m M) string { return phrase.NonZero(uint64(m.GetFeatureLevel())) }},
					{Head: "SERVER ID", Wide: true, Cell: M.GetServerId},
				})
				for _, m := range members {
					if err := list.Add(m); err != nil {
						return err
					}
				}
				return list.Close()
			})
		},
	})
}

// membersSeenByLeader returns the members as the leader sees them. If the leader does not respond,
// it prints a warning and returns another master's view. It cannot use App.WithRead, because
// listing the members must work for a token without any role.
func membersSeenByLeader(ctx context.Context, a *app.App, c *client.Client) ([]*taskraftv1.Member, error) {
	const leaderTimeout = 2 * time.Second
	members, err := c.Members(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(members, (*taskraftv1.Member).GetLeader); i >= 0 {
		ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
		defer cancel()
		if confirmed, err := c.MembersSeenBy(ctx, members[i].GetGrpc()); err == nil {
			return confirmed, nil
		}
	}
	a.WarnOfStaleRead()
	return members, nil
}

func clusterTransferCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "transfer [NAME] [flags]", Short: "Transfer leadership to a named master or the best follower",
		Example: "  taskraft cluster transfer n2", Rows: a.DataRows(),
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			if len(args) > 1 {
				return []settings.Problem{{Where: "argument NAME", Problem: "too many", Got: fmt.Sprintf("%q", args), Want: "one master", Do: "see taskraft cluster members"}}
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				to := ""
				if len(args) > 0 {
					to = args[0]
					if err := checkMember(ctx, c, to); err != nil {
						return err
					}
				}
				l, err := c.Transfer(ctx, to)
				if err != nil {
					return err
				}
				return a.Printer().PrintObject(l, l.GetName(), func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "%s is the leader in term %d at %s\n", l.GetName(), l.GetTerm(), l.GetGrpc())
					return err
				})
			})
		},
	})
}

// checkMember returns an error if no master has the given name, which is clearer than a failed
// transfer.
func checkMember(ctx context.Context, c *client.Client, name string) error {
	members, err := c.Members(ctx)
	if err != nil || slices.ContainsFunc(members, func(m *taskraftv1.Member) bool { return m.GetName() == name }) {
		return err
	}
	return exit.With(exit.NotFound, "taskraft cluster members", "no master is named %q", name)
}
