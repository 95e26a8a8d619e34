package accesscmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// WhoamiCommand returns `taskraft whoami`.
func WhoamiCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "whoami [flags]", Short: "Show your identity and permissions",
		Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				identity, err := t.WhoAmI(ctx)
				if err != nil {
					return err
				}
				return a.Printer().PrintObject(identity, identity.GetPrincipal(), func(w io.Writer) error { return printIdentity(a, w, identity) })
			})
		},
	})
}

func printIdentity(a *app.App, w io.Writer, identity *taskraftv1.WhoAmIResponse) error {
	pairs := []string{"you are", show.Clean(identity.GetPrincipal()), "token", identity.GetToken()}
	for _, grant := range identity.GetMay() {
		pairs = append(pairs, "may", grant)
	}
	origin := a.Caller.Origin.String()
	if !a.Caller.UsesTLS() {
		origin = "nothing: the connection is plaintext"
	}
	return show.Fields(w, append(pairs, "expires", phrase.Timestamp(identity.GetExpireTime()), "known by", origin)...)
}
