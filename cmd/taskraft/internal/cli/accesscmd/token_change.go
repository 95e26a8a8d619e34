package accesscmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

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
			case len(f.roles) == 0 && (only || (!f.expires.isSet && !f.rate.isSet && len(f.from) == 0 && !anywhere)):
				return []settings.Problem{{Where: "--may", Problem: "missing", Want: "ROLE or ROLE:QUEUE,…", Do: "for example --may submit:mail; --help lists the roles"}}
			case len(f.from) > 0 && anywhere:
				return []settings.Problem{{Where: "--from", Problem: "given together with --from-anywhere", Want: "one of them", Do: "choose one"}}
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error {
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				before, err := t.Get(ctx, args[0])
				if err != nil {
					return err
				}
				req := &taskraftv1.UpdateTokenRequest{
					Name: args[0], May: f.roles, From: f.from, FromAnywhere: anywhere,
					ExpireTime: f.expires.timestamp(), NeverExpires: f.expires.isSet && f.expires.at.IsZero(),
					Rate: f.rate.perSecond, AnyRate: f.rate.isSet && f.rate.perSecond == 0,
				}
				if len(f.roles) > 0 && !only {
					all, err := rights.Parse(slices.Concat(before.GetMay(), f.roles))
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
