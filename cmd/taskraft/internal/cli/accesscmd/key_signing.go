package accesscmd

import (
	"context"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/worker/post"
)

func keySigningCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "signing FILE", Short: "Generate a key for signing webhook requests",
		Long: `Generate a key for taskraft worker run --post URL --sign-key FILE, and write it to a new
file that only you can read. Give the same key to your application, which uses it to verify
the sender and the time of each request.`,
		Example: "  taskraft key signing sign.key", Args: checkFileArg,
		Run: func(_ context.Context, args []string) error {
			err := post.WriteKey(args[0])
			if errors.Is(err, fs.ErrExist) {
				return exit.With(exit.Conflict, "choose another file name", "%s already exists", args[0])
			}
			if err != nil {
				return exit.With(exit.Data, "", "write the key: %w", err)
			}
			return nil
		},
	})
}
