package accesscmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func tokenAllowCommand(a *app.App) *cobra.Command {
	f := new(tokenFlags)
	var only, anywhere bool
	rows := f.rows()
	rows.Find("expires").Doc = "expiry time (default unchanged)"
	rows.Find("rate").Doc = "rate limit in tasks submitted per second, shared by all users of the token (default unchanged)"
	rows.Find("from").Doc = "accept the token only from these IP addresses, replacing the previous list; may be repeated"
	return a.Command(app.Spec{
		Use: "allow NAME --may ROLE[:QUEUE,…] [flags]", Short: "Add roles to a token, or replace them with --only",
		Long: `Add roles to a token, or replace all of its roles with --only. The secret does not change,
and the new roles take effect immediately. Workers that lose permission are disconnected,
and their tasks are reassigned.

The roles are:` + rolesHelp,
		Example: "  taskraft token allow ci --may submit:mail\n  taskraft token allow ci --may watch --only\n  taskraft token allow ci --expires 30d --rate 100/s",
		Rows: slices.Concat(rows, settings.Table{
			{Flag: "only", Value: settings.Switch(&only), Doc: "replace the token's roles with --may instead of adding to them"},
			{Flag: "from-anywhere", Value: settings.Switch(&anywhere), Doc: "remove the token's IP address restriction"},
		}, a.DataRows()),
		Args: f.args("allow"), Names: a.TokenNames,
		Check: func() []settings.Problem {
			switch {
			case len(f.may) == 0 && (only || !f.expires.given && !f.rate.given && len(f.from) == 0 && !anywhere):
				return []settings.Problem{{Where: "--may", Problem: "missing", Want: "ROLE or ROLE:QUEUE,…", Do: "for example --may submit:mail; --help lists the roles"}}
			case len(f.from) > 0 && anywhere:
				return []settings.Problem{{Where: "--from", Problem: "given together with --from-anywhere", Want: "one of them", Do: "choose one"}}
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error {
			return a.WithTokens(ctx, func(ctx context.Context, t *app.TokenCalls) error {
				before, err := t.Named(ctx, args[0])
				if err != nil {
					return err
				}
				req := &taskraftv1.UpdateTokenRequest{
					Name: args[0], May: f.may, From: f.from, FromAnywhere: anywhere,
					ExpireTime: f.expires.stamp(), NeverExpires: f.expires.given && f.expires.at.IsZero(),
					Rate: f.rate.n, AnyRate: f.rate.given && f.rate.n == 0,
				}
				if len(f.may) > 0 && !only {
					all, err := rights.Parse(slices.Concat(before.GetMay(), f.may))
					if err != nil {
						return exit.With(exit.Usage, "use --only to replace the token's roles", "%w", err)
					}
					req.May = all.Strings()
				}
				resp, err := app.CallLeader(ctx, t, "change token", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.UpdateTokenResponse, error) {
					return c.UpdateToken(ctx, req)
				})
				if err != nil {
					return err
				}
				return printToken(a, resp.GetToken(), "")
			})
		},
	})
}

func tokenRemoveCommand(a *app.App) *cobra.Command {
	var pause, sure bool
	return a.Command(app.Spec{
		Use: "remove NAME [flags]", Short: "Revoke a token",
		Long: `Permanently revoke a token. Its connections and worker sessions are closed, and its workers'
tasks are reassigned. Tasks submitted with the token continue. Its schedules also continue
unless you add --pause-schedules.`,
		Example: "  taskraft token remove ci --yes",
		Rows: slices.Concat(settings.Table{
			{Flag: "pause-schedules", Value: settings.Switch(&pause), Doc: "also pause the schedules created with the token"},
			{Flag: "yes", Short: "y", Value: settings.Switch(&sure), Doc: "do not ask for confirmation"},
		}, a.Config.ClientRows()),
		Args: tokenArgs("remove"), Names: a.TokenNames,
		Run: func(ctx context.Context, args []string) error {
			return a.WithTokens(ctx, func(ctx context.Context, t *app.TokenCalls) error {
				token, err := t.Named(ctx, args[0])
				if err != nil {
					return err
				}
				if !pause {
					warnOfSchedules(ctx, a, token)
				}
				if !sure && !a.Agreed("revoke token "+token.GetName()+"? its clients lose access immediately") {
					return exit.With(exit.Error, "{same} --yes", "nothing was revoked")
				}
				if err := t.Remove(ctx, token.GetName(), pause); err != nil {
					return err
				}
				a.Info("token %s revoked", token.GetName())
				if token.GetLoginTime() != nil {
					a.Info("this person can sign in again while %s accepts them and a rule matches", token.GetIssuer())
				}
				return nil
			})
		},
	})
}

// warnOfSchedules names the active schedules of tokens before their removal, after which the owners have no names.
func warnOfSchedules(ctx context.Context, a *app.App, owners ...*taskraftv1.Token) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a revocation may be urgent
	defer cancel()
	active := make(map[string][]string)
	err := a.Connected(ctx, func(ctx context.Context, c *client.Client) error {
		all, err := c.Schedules(ctx)
		for _, s := range all {
			if !s.GetPaused() {
				active[s.GetOwner()] = append(active[s.GetOwner()], s.GetName())
			}
		}
		return err
	})
	if err != nil {
		a.Warn("cannot tell which schedules will continue: %v", err)
	}
	for _, t := range owners {
		if names := active[t.GetName()]; len(names) > 0 {
			a.Warn("the schedules of %s will continue; to stop them: taskraft schedule pause %s", t.GetName(), strings.Join(names, " "))
		}
	}
}
