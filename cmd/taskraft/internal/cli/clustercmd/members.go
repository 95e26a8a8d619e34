package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// voterPollInterval is how often `cluster add` retries its request, and then checks whether the new
// member is a voter.
const voterPollInterval = 100 * time.Millisecond

func clusterAddCommand(a *app.App) *cobra.Command {
	var replace, noWait bool
	return a.Command(app.Spec{
		Use: "add NAME=HOST:PORT [flags]", Short: "Add a master to the cluster and wait for it to become a voter",
		Long: `Add the master that is waiting at a Raft address (started with --join), and wait until it
has caught up and become a voter. A master started with --join asks to be added
automatically, so this command mainly tells you when it is done. It is safe to repeat.`,
		Example: "  taskraft cluster add n4=10.0.0.4:7401",
		Rows: slices.Concat(a.DataRows(), settings.Table{
			{Flag: "replace", Value: settings.Switch(&replace), Doc: "replace the member of the same name, whose data is lost"},
			{Flag: "no-wait", Value: settings.Switch(&noWait), Doc: "do not wait for the master to become a voter"},
		}),
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			if len(args) == 0 {
				return app.MissingArg("NAME=HOST:PORT", "n4=10.0.0.4:7401")
			}
			if err := mastercmd.CheckPeer(args[0]); err != nil || len(args) > 1 {
				return []settings.Problem{{Where: "argument NAME=HOST:PORT", Problem: "expected exactly one master", Got: fmt.Sprintf("%q", args), Want: "its name and Raft address", Do: "for example n4=10.0.0.4:7401"}}
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error {
			name, addr, _ := strings.Cut(args[0], "=")
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				req := &taskraftv1.AddMemberRequest{Name: name, Raft: addr, Replace: replace}
				resp, err := c.AddMember(ctx, req)
				for !noWait && isTransientAddError(err) && sleep.For(ctx, voterPollInterval) == nil {
					resp, err = c.AddMember(ctx, req)
				}
				if err != nil {
					return err
				}
				voter := false
				for !noWait && !voter {
					if voter, err = pollVoter(ctx, c, resp.GetServerId()); err != nil {
						return err
					}
				}
				return a.Printer().PrintObject(resp, name, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "%s is a member of cluster %s, voter: %s\n", resp.GetServerId(), resp.GetClusterId(), phrase.YesNo(voter))
					return err
				})
			})
		},
	})
}

// isTransientAddError reports whether adding a member failed because the new master is not
// reachable yet, or because another membership change is in progress.
func isTransientAddError(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Reason == reason.MemberUnreachable || e.Reason == reason.ChangeUnderWay)
}

// pollVoter reports whether a member is a voter. If it is not, pollVoter sleeps for
// voterPollInterval before it returns.
func pollVoter(ctx context.Context, c *client.Client, serverID string) (bool, error) {
	members, err := c.Members(ctx)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(members, func(m *taskraftv1.Member) bool { return m.GetServerId() == serverID && m.GetVoter() }) {
		return true, nil
	}
	if err := sleep.For(ctx, voterPollInterval); err != nil {
		return false, exit.With(exit.Deadline, "taskraft cluster members\ncheck the new master's log", "%s is a member but not yet a voter: %w", serverID, err)
	}
	return false, nil
}

func clusterRemoveCommand(a *app.App) *cobra.Command {
	var force bool
	rows := settings.Table{{Flag: "force", Value: settings.Switch(&force), Doc: "remove it even while another master is still copying the archive, stored output or events"}}
	return a.Command(app.Spec{
		Use: "remove NAME [flags]", Short: "Remove a master from the cluster",
		Long: `Remove a master from the cluster. The request is rejected if too few of the remaining voters
are reachable to form a quorum. A leader transfers leadership first. The removed master
exits with status 13, and its data directory cannot be used again.`,
		Example: "  taskraft cluster remove n4", Rows: slices.Concat(rows, a.DataRows()),
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			if len(args) == 0 {
				return app.MissingArg("NAME", "taskraft cluster remove n4")
			}
			if len(args) > 1 {
				return []settings.Problem{{Where: "argument NAME", Problem: "too many: remove one master at a time", Got: fmt.Sprintf("%q", args), Want: "one master", Do: "see taskraft cluster members"}}
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				remove := c.RemoveMember
				if force {
					remove = c.ForceRemoveMember
				}
				if err := remove(ctx, args[0]); err != nil {
					return err
				}
				removed := map[string]string{"removed": args[0]}
				return a.Printer().PrintObject(removed, args[0], func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "%s has been removed from the cluster\n", args[0])
					return err
				})
			})
		},
	})
}
