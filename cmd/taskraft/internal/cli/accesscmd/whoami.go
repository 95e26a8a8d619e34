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
				who, err := t.WhoAmI(ctx)
				if err != nil {
					return err
				}
				return a.Printer().PrintObject(who, who.GetPrincipal(), func(w io.Writer) error { return describeMe(a, w, who) })
			})
		},
	})
}

func describeMe(a *app.App, w io.Writer, who *taskraftv1.WhoAmIResponse) error {
	pairs := []string{"you are", show.Clean(who.GetPrincipal()), "token", who.GetToken()}
	for _, grant := range who.GetMay() {
		pairs = append(pairs, "may", grant)
	}
	by := a.Caller.Origin.String()
	if !a.Caller.UsesTLS() {
		by = "nothing: the connection is plaintext"
	}
	return show.Fields(w, append(pairs, "expires", phrase.Timestamp(who.GetExpireTime()), "known by", by)...)
}
