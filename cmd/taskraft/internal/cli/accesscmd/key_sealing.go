package accesscmd

import (
	"context"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/sealed"
)

// sealingKeyCommand returns `taskraft key sealing`, which generates a key for end-to-end encryption
// of payloads and results.
func sealingKeyCommand(a *app.App) *cobra.Command {
	var rotate bool
	return a.Command(app.Spec{
		Use: "sealing FILE [flags]", Short: "Generate a key for end-to-end payload encryption",
		Long: `Generate a key for end-to-end encryption of payloads and results (sealed payloads), and
write it to a new file that only you can read. Give the file to producers and workers, but
not to masters. Data encrypted with the key cannot be read without it.

With --rotate, a new key is added to the file and used for encryption from then on. The old
keys remain available for decryption. Copy the file to the workers first, and then to the
producers.`,
		Example: `  taskraft key sealing sealing.json
  taskraft key sealing sealing.json --rotate`,
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			if len(args) != 1 || args[0] == "" {
				return app.MissingArg("FILE", "taskraft key sealing sealing.json")
			}
			return nil
		},
		Rows: settings.Table{{Flag: "rotate", Value: settings.Switch(&rotate), Doc: "add a new key to an existing file"}},
		Run: func(_ context.Context, args []string) error {
			writeKeys := sealed.NewKeys
			if rotate {
				writeKeys = sealed.AddKey
			}
			err := writeKeys(args[0])
			if errors.Is(err, fs.ErrExist) {
				return exit.With(exit.Conflict, "{same} --rotate\nor choose another file name", "%s already exists", args[0])
			}
			if err != nil {
				return exit.With(exit.Data, "", "write the key: %w", err)
			}
			return nil
		},
	})
}
