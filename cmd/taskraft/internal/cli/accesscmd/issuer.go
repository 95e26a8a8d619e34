package accesscmd

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// IssuerCommand returns `taskraft issuer`.
func IssuerCommand(a *app.App) *cobra.Command {
	return a.Group("issuer", "Manage identity providers for single sign-on (OIDC) and workloads",
		issuerSetCommand(a), issuerListCommand(a), issuerGetCommand(a), issuerAllowCommand(a), issuerRevokeCommand(a), issuerRemoveCommand(a))
}

func issuerArgs(verb string, flags ...string) func(*cobra.Command, []string) []settings.Problem {
	return app.NameArgs("NAME", "issuer", app.ShellCommand(append([]string{"issuer", verb, "corp"}, flags...)), "taskraft issuer list", 1)
}

func issuerNames(a *app.App) func(context.Context, *client.Client) ([]string, error) {
	return func(ctx context.Context, _ *client.Client) (names []string, err error) {
		err = a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
			all, err := listIssuers(ctx, t)
			names, err = app.CollectStrings(all, err, (*taskraftv1.Issuer).GetName)
			return err
		})
		return names, err
	}
}

func listIssuers(ctx context.Context, t *app.TokenClient) ([]*taskraftv1.Issuer, error) {
	resp, err := app.CallLeader(ctx, t, "list issuers", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.ListIssuersResponse, error) {
		return c.ListIssuers(ctx, &taskraftv1.ListIssuersRequest{})
	})
	return resp.GetIssuers(), err
}

// withIssuer returns a Run function that looks up the issuer named by the first argument and passes
// it to f.
func withIssuer(a *app.App, f func(context.Context, *app.TokenClient, *taskraftv1.Issuer) error) func(context.Context, []string) error {
	return func(ctx context.Context, args []string) error {
		return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
			all, err := listIssuers(ctx, t)
			if err != nil {
				return err
			}
			for _, issuer := range all {
				if issuer.GetName() == args[0] {
					return f(ctx, t, issuer)
				}
			}
			return exit.With(exit.NotFound, "taskraft issuer list", "there is no issuer %s", args[0])
		})
	}
}

func issuerListCommand(a *app.App) *cobra.Command {
	type I = *taskraftv1.Issuer
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List issuers",
		Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				all, err := listIssuers(ctx, t)
				if err != nil {
					return err
				}
				return app.PrintList(a, show.NewList(a.Printer(), "issuers", I.GetName, []show.Column[I]{
					{Head: "ISSUER", Cell: I.GetName},
					{Head: "URL", Room: 30, Cell: I.GetUrl},
					{Head: "CLIENT ID", Drop: 1, Cell: I.GetClientId},
					{Head: "AUDIENCE", Drop: 2, Cell: I.GetAudience},
					{Head: "RULES", Right: true, Cell: func(i I) string { return strconv.Itoa(len(i.GetRules())) }},
					{Head: "KEYS", Cell: keySource},
				}), all, "no issuers: see taskraft issuer set --help")
			})
		},
	})
}

func keySource(i *taskraftv1.Issuer) string {
	if i.GetKeysFetchTime() == nil {
		return "fixed"
	}
	return "fetched " + phrase.Timestamp(i.GetKeysFetchTime())
}

func issuerGetCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "get NAME [flags]", Short: "Show an issuer and its rules",
		Rows: a.DataRows(), Args: issuerArgs("get"), Names: issuerNames(a),
		Run: withIssuer(a, func(_ context.Context, _ *app.TokenClient, i *taskraftv1.Issuer) error { return printIssuer(a, i) }),
	})
}

func printIssuer(a *app.App, i *taskraftv1.Issuer) error {
	return a.Printer().PrintObject(i, i.GetName(), func(w io.Writer) error {
		pairs := []string{"issuer", i.GetName(), "url", i.GetUrl(), "audience", i.GetAudience(), "keys", keySource(i), "key ids", strings.Join(i.GetKeyIds(), " ")}
		if i.GetProviderCa() != "" {
			pairs = append(pairs, "provider ca", phrase.Plural(strings.Count(i.GetProviderCa(), "-----BEGIN"), "certificate"))
		}
		if i.GetClientId() != "" {
			pairs = append(pairs, "client id", i.GetClientId(), "redirect url", i.GetRedirectUrl(),
				"scopes", "openid "+strings.Join(i.GetScopes(), " "), "login for", settings.ShortDuration(i.GetLoginFor().AsDuration()))
		}
		if i.GetAllowUnverifiedEmail() {
			pairs = append(pairs, "unverified email", "allowed in rules")
		}
		for _, r := range i.GetRules() {
			pairs = append(pairs, "rule", markLiteral(r.GetClaim(), r.GetPattern())+" may "+strings.Join(r.GetMay(), " "))
		}
		for n := range pairs {
			pairs[n] = show.Clean(pairs[n])
		}
		return show.Fields(w, pairs...)
	})
}

func issuerRemoveCommand(a *app.App) *cobra.Command {
	var confirmed bool
	return a.Command(app.Spec{
		Use: "remove NAME [flags]", Short: "Remove an issuer, and revoke its people and workloads",
		Long: `Remove an issuer, and revoke all tokens of its people and workloads as taskraft token remove
does. Their tasks and schedules continue.`,
		Example: "  taskraft issuer remove corp --yes",
		Rows:    slices.Concat(settings.Table{{Flag: "yes", Short: "y", Value: settings.Switch(&confirmed), Doc: "do not ask for confirmation"}}, a.Config.ClientRows()),
		Args:    issuerArgs("remove"), Names: issuerNames(a),
		Run: withIssuer(a, func(ctx context.Context, t *app.TokenClient, i *taskraftv1.Issuer) error {
			tokens, err := t.List(ctx)
			if err != nil {
				return err
			}
			warnOfSchedules(ctx, a, slices.DeleteFunc(tokens, func(token *taskraftv1.Token) bool { return token.GetIssuer() != i.GetName() })...)
			if !confirmed && !a.Confirm("remove issuer "+i.GetName()+"? its people and workloads lose access immediately") {
				return exit.With(exit.Error, "{same} --yes", "nothing was removed")
			}
			_, err = app.CallLeader(ctx, t, "remove issuer", func(ctx context.Context, c taskraftv1.TokenServiceClient) (any, error) {
				_, err := c.RemoveIssuer(ctx, &taskraftv1.RemoveIssuerRequest{Name: i.GetName()})
				if status.Code(err) == codes.NotFound { // an earlier try of this call has removed the issuer
					return nil, nil
				}
				return nil, err
			})
			if err == nil {
				a.Info("issuer %s removed", i.GetName())
			}
			return err
		}),
	})
}
