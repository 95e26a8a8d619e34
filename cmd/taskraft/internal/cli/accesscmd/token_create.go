package accesscmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// tokenFlags holds the flags that set a token's roles, expiry, allowed IP addresses and rate limit.
type tokenFlags struct {
	roles   []string
	expires expiry
	from    []string
	rate    submitRate
}

func (f *tokenFlags) rows() settings.Table {
	return settings.Table{
		{
			Flag: "may", Arg: "ROLE[:QUEUE,...]", List: true, Whole: true, Value: rolesValue{&f.roles}, Among: roles, Example: "submit:mail",
			Doc: "role to grant, optionally limited to queues; team-a.* matches a prefix; may be repeated",
		},
		{Flag: "expires", Arg: "DURATION|TIME|never", Value: expiryValue{&f.expires}, Doc: "expiry time (default never)", Example: "90d"},
		{Flag: "from", Arg: "CIDR", List: true, Value: networksValue{&f.from}, Doc: "accept the token only from these IP addresses; may be repeated", Example: "10.0.0.0/8"},
		{Flag: "rate", Arg: "N/s|none", Value: submitRateValue{&f.rate}, Doc: "rate limit in tasks submitted per second, shared by all users of the token (default none)", Example: "100/s"},
	}
}

// args returns the check for the token name argument. An extra argument is often a queue that was
// meant for --may, so the check suggests that.
func (f *tokenFlags) args(verb string) func(*cobra.Command, []string) []settings.Problem {
	return func(cmd *cobra.Command, args []string) []settings.Problem {
		problems := tokenArgs(verb, "--may", "work")(cmd, args)
		if len(args) > 1 && len(f.roles) > 0 {
			role, _, _ := strings.Cut(f.roles[len(f.roles)-1], ":")
			problems[len(problems)-1].Do = fmt.Sprintf("put the queue after the role and a colon, as in --may %s:%s", role, args[1])
		}
		return problems
	}
}

const rolesHelp = `
  watch    see everything except payloads, results, output and errors
  read     watch, and also see payloads, results, output and errors
  operate  read, and also cancel, retry, pause and delete
  submit   submit tasks and schedules
  command  submit, including tasks that run a command
  work     run a worker
  signal   send signals to tasks, and nothing else
  backup   save backups, which hold the tasks of all queues
  admin    everything, including members, backups and tokens`

func tokenCreateCommand(a *app.App) *cobra.Command {
	f, out := new(tokenFlags), new(tokenFile)
	var issuer, subject string
	createRows := settings.Table{
		out.row("write the token to this new file instead of printing it"),
		{Flag: "issuer", Arg: "NAME", Narrows: true, Value: settings.Text(&issuer, nil), Doc: "create no secret, and accept the JWTs that this issuer signs for --subject", Example: "k8s"},
		{Flag: "subject", Arg: "SUBJECT", Narrows: true, Value: settings.Text(&subject, nil), Doc: "sub claim of the workload's JWTs; * matches any text", Example: "system:serviceaccount:shop:mailer"},
	}
	return a.Command(app.Spec{
		Use: "create NAME --may ROLE[:QUEUE,…] [flags]", Short: "Create an access token",
		Long: `Create an access token, and print the two environment variables that a client needs. The
secret is generated locally, shown once, and not stored anywhere. With --out, it is written
to a file for --token-file instead. With --issuer, a workload authenticates with a JWT, and
there is no secret.

The roles are:` + rolesHelp,
		Example: `  taskraft token create builder --may work:build
  taskraft token create ci --may submit:build,test --may watch --expires 90d
  taskraft token create w7 --may work --out w7.token
  taskraft token create mailer --may work:mail --issuer k8s \
    --subject system:serviceaccount:shop:mailer`,
		Rows: slices.Concat(f.rows(), createRows, a.DataRows()), Args: f.args("create"), Names: completeNothing,
		Check: func() []settings.Problem {
			switch {
			case (issuer == "") != (subject == ""):
				return []settings.Problem{{Where: "--issuer and --subject", Problem: "only one is given", Want: "both or neither", Do: "add the other"}}
			case issuer != "" && out.name != "":
				return []settings.Problem{{Where: "--out", Problem: "a token with --issuer has no secret", Want: "one of them", Do: "remove --out"}}
			case len(f.roles) > 0:
				return nil
			}
			return []settings.Problem{{Where: "--may", Problem: "missing", Want: "ROLE or ROLE:QUEUE,…", Do: "for example --may submit:mail; --help lists the roles"}}
		},
		Run: func(ctx context.Context, args []string) (err error) {
			if err := out.open(false); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, out.close()) }()
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) (err error) {
				req := &taskraftv1.CreateTokenRequest{Name: args[0], May: f.roles, ExpireTime: f.expires.timestamp(), From: f.from, Rate: f.rate.perSecond, Issuer: issuer, Subject: subject}
				var line string
				if issuer == "" {
					if line, req.NewSecret, err = GenerateSecret(ctx, a, t); err != nil {
						return err
					}
				}
				resp, err := app.CallLeader(ctx, t, "create token", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.CreateTokenResponse, error) {
					return c.CreateToken(ctx, req)
				})
				switch {
				case issuer != "" && err == nil:
					return printToken(a, resp.GetToken(), "")
				case issuer != "":
					return exit.WithDefaultHint(err, exit.Conflict, "taskraft token list -o wide")
				case err != nil:
					return exit.WithDefaultHint(err, exit.Conflict, fmt.Sprintf("taskraft token get %s\nchange its roles with taskraft token allow, or rotate its secret with taskraft token renew", args[0]))
				}
				return printSecret(ctx, a, t, resp.GetToken(), line+resp.GetSecret(), out)
			})
		},
	})
}

func (e expiry) timestamp() *timestamppb.Timestamp {
	if e.at.IsZero() {
		return nil
	}
	return timestamppb.New(e.at)
}

func tokenRenewCommand(a *app.App) *cobra.Command {
	var revokeNow bool
	out := new(tokenFile)
	return a.Command(app.Spec{
		Use: "renew NAME [flags]", Short: "Rotate a token's secret",
		Long: `Generate a new secret for a token, and print it as taskraft token create does. The previous
secret stays valid for seven days so that clients can switch over. With --out you can
overwrite the file that the clients use, and they reload it automatically.`,
		Example: "  taskraft token renew builder\n  taskraft token renew builder --now    # after a leak",
		Rows: slices.Concat(settings.Table{
			{Flag: "now", Value: settings.Switch(&revokeNow), Doc: "revoke the previous secret immediately, and close its connections"},
			out.row("write the token to this file, replacing it if it exists, instead of printing it"),
		}, a.DataRows()),
		Args: tokenArgs("renew"), Names: a.TokenNames,
		Run: func(ctx context.Context, args []string) (err error) {
			if err := out.open(true); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, out.close()) }()
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				line, secret, err := GenerateSecret(ctx, a, t)
				if err != nil {
					return err
				}
				req := &taskraftv1.RenewTokenRequest{Name: args[0], NewSecret: secret}
				if revokeNow {
					req.KeepOld = durationpb.New(0)
				}
				resp, err := app.CallLeader(ctx, t, "renew token", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.RenewTokenResponse, error) {
					return c.RenewToken(ctx, req)
				})
				if err != nil {
					return exit.WithDefaultHint(err, exit.NotFound, "taskraft token list")
				}
				if until := resp.GetToken().GetRenewedUntil(); until != nil {
					a.Info("the previous secret is valid until %s", phrase.Timestamp(until))
				}
				return printSecret(ctx, a, t, resp.GetToken(), line+resp.GetSecret(), out)
			})
		},
	})
}
