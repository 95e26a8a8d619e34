package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/snapshotcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

func debugBundleCommand(a *app.App) *cobra.Command {
	var cpu time.Duration
	return a.Command(app.Spec{
		Use: "bundle [FILE|-] [flags]", Short: "Collect diagnostics of all masters into one zip file",
		Long: `Collect the cluster's status, health checks, members, queues and workers, and each master's
settings, recent log, metrics and profiles. The bundle has no payloads, results, keys or
tokens. It does have names and addresses. It needs the cluster key or the role admin.

The command works without a leader. Parts that cannot be collected are listed on standard
error and in the bundle's missing.txt. The default file name is taskraft-debug-TIME.zip, and
- writes to standard output.`,
		Example: "  taskraft debug bundle\n  kubectl exec taskraft-0 -- /usr/bin/taskraft debug bundle - > debug.zip",
		Rows: slices.Concat(settings.Table{
			{Flag: "cpu-profile", Arg: "DURATION", Default: "5s", Value: settings.Duration(&cpu, 0, 5*time.Minute), Doc: "length of each master's CPU profile, rounded up to seconds; 0s for none"},
		}, a.DataRows()),
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			if len(args) == 0 {
				return nil
			}
			return snapshotcmd.CheckOneFileArg(cmd, args)
		},
		Run: func(ctx context.Context, args []string) error {
			name := "taskraft-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".zip"
			if len(args) > 0 {
				name = args[0]
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return saveBundle(ctx, a, c, name, cpu) })
		},
	})
}

// bundleView is the output of `debug bundle`.
type bundleView struct {
	File    string   `json:"file"`
	Files   int      `json:"files"`
	Missing []string `json:"missing"`
}

func saveBundle(ctx context.Context, a *app.App, c *client.Client, name string, cpu time.Duration) error {
	var b *bundle
	write := func(w io.Writer) (err error) {
		if b, err = collectBundle(ctx, a, c, cpu); err != nil {
			return err
		}
		if err := b.write(w); err != nil {
			return exit.With(exit.Data, "", "write the bundle: %w", err)
		}
		return nil
	}
	p := a.Printer()
	var err error
	switch {
	case name != snapshotcmd.StdioName:
		err = createPrivate(name, write)
	case app.IsTerminal(a.Out):
		err = exit.With(exit.Usage, "taskraft debug bundle\nor redirect the output to a file or a pipe", "refusing to write a zip file to a terminal")
	default:
		p.Out, p.Color = a.Err, a.UseColor(a.Err)
		err = write(a.Out)
	}
	if err != nil {
		return err
	}
	v := &bundleView{File: name, Files: len(b.files), Missing: b.missing()}
	for _, line := range v.Missing {
		a.Warn("not collected: %s", show.Clean(line))
	}
	return p.PrintObject(v, name, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s: %s\n", name, phrase.Plural(v.Files, "file"))
		return err
	})
}

// createPrivate creates a new file that only its owner can read, and removes it again if write fails.
func createPrivate(name string, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return exit.With(exit.Conflict, "choose another file name", "%s already exists", name)
	}
	if err != nil {
		return exit.With(exit.Data, "choose another directory, or - for standard output", "%w", err)
	}
	err = write(f)
	if closeErr := f.Close(); err == nil && closeErr != nil {
		err = exit.With(exit.Data, "choose another directory", "%w", closeErr)
	}
	if err != nil {
		_ = os.Remove(name) // the earlier error is the one to report
	}
	return err
}
