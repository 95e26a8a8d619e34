package snapshotcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm"
)

// Command returns `taskraft snapshot`.
func Command(a *app.App) *cobra.Command {
	return a.Group("snapshot", "Back up a cluster, and verify or restore backups",
		snapshotSaveCommand(a), snapshotInspectCommand(a, "inspect", "Show what a backup contains", false),
		snapshotInspectCommand(a, "verify", "Verify a backup's checksum, blocks and records", true),
		snapshotRestoreCommand(a), snapshotListCommand(a))
}

// CheckOneFileArg is an argument check that accepts exactly one non-empty file name.
func CheckOneFileArg(_ *cobra.Command, args []string) []settings.Problem {
	if len(args) == 0 {
		return app.MissingArg("FILE", "monday.backup")
	}
	if len(args) > 1 {
		return []settings.Problem{{Where: "argument FILE", Problem: "too many", Got: fmt.Sprintf("%q", args), Want: "one file", Do: "run the command once for each file"}}
	}
	if args[0] == "" {
		return []settings.Problem{{Where: "argument FILE", Problem: "given, but empty", Want: "FILE", Do: "specify a file, and check for an unset shell variable"}}
	}
	return nil
}

func snapshotSaveCommand(a *app.App) *cobra.Command {
	var from, dataDir string
	var stale bool
	var config mastercmd.BackupConfig
	return a.Command(app.Spec{
		Use: "save FILE|- [flags]", Short: "Back up a running cluster",
		Long: `Write a consistent snapshot of the cluster's state to a new file while the cluster keeps
running. The leader writes the snapshot. With --from, another master writes it after
catching up with the leader. With - as the file name, the backup goes to standard output,
and is valid only if the exit code is 0. With --backup-key-file, the backup is encrypted.

Without a leader, use --stale. It saves the state that one master has applied, which can
lack recently acknowledged changes. Unless --from names the master, it is the one that has
applied the most.`,
		Example: "  taskraft snapshot save monday.backup\n  taskraft snapshot save - | ssh vault 'cat > monday.backup'",
		Rows: slices.Concat(a.DataRows(), settings.Table{
			{Flag: "from", Arg: "HOST:PORT", Value: settings.Text(&from, settings.CheckDialAddr), Doc: "gRPC address of the master to take the backup from"},
			{Flag: "stale", Value: settings.Switch(&stale), Doc: "save a master's state as it is, without a leader"},
			{Flag: "leave-room-for", Arg: "DIR", Value: settings.Text(&dataDir, nil), Doc: "fail before the file would make the disk of this data directory low"},
			config.KeyRow(),
		}),
		Args: CheckOneFileArg,
		Run: func(ctx context.Context, args []string) error {
			if args[0] == StdioName && dataDir != "" {
				return exit.With(exit.Usage, "name a file", "--leave-room-for does not work with standard output")
			}
			keys, err := config.ReadKeys()
			if err != nil {
				return err
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				choose := upToDateSource
				if stale {
					choose = staleSource
				}
				source, err := choose(ctx, a, c, from)
				if err != nil {
					return err
				}
				save := func(w io.Writer) error { return c.SaveSnapshot(ctx, source.addr, source.minIndex, w) }
				if args[0] == StdioName {
					return saveToStdout(a, keys, save)
				}
				v, err := CreateBackupFile(args[0], dataDir, keys, save)
				if err != nil {
					return err
				}
				return a.Printer().PrintObject(v, v.File, v.describe)
			})
		},
	})
}

// BackupView describes a backup in the output of the snapshot commands.
type BackupView struct {
	File string `json:"file"`
	Size int64  `json:"size"`
	Key  string `json:"key,omitempty"` // the id of the key that encrypts the file
	backup.Info
	Counts   *BackupCounts   `json:"counts,omitempty"`
	Contents *backupContents `json:"contents,omitempty"`
}

// BackupCounts summarizes the contents of a backup.
type BackupCounts struct {
	Tasks    int `json:"tasks"`
	Queues   int `json:"queues"`
	Sessions int `json:"sessions"`
}

func (v *BackupView) describe(w io.Writer) error {
	counts := ""
	if v.Counts != nil {
		counts = fmt.Sprintf("%s in %s, %s: all blocks and records read", phrase.Plural(v.Counts.Tasks, "task"), phrase.Plural(v.Counts.Queues, "queue"), phrase.Plural(v.Counts.Sessions, "session"))
	}
	fields := []string{
		"file", fmt.Sprintf("%s, %d bytes, checksum valid", v.File, v.Size),
		"key", v.Key,
		"cluster", v.ClusterID,
		"entry", fmt.Sprintf("%d of term %d, written by %s %s", v.Index, v.Term, v.Master, v.Version),
		"taken", v.TakenAt.Local().Format(time.RFC3339),
		"state", counts,
	}
	return show.Fields(w, append(fields, v.Contents.fields()...)...)
}

func snapshotInspectCommand(a *app.App, name, short string, verify bool) *cobra.Command {
	var from storeFlags
	rows := append(a.Config.OutputRows(), from.accessConfig.KeyRow())
	long := `Show where and when a backup was taken, its queues with their tasks by state, and its
schedules. This reads the whole backup, and needs no running cluster.`
	if verify {
		rows = slices.Concat(replayRows(&from), a.Config.OutputRows())
		long = `Verify a backup's checksum, blocks and records.

With --store instead of a file, download all of a cluster's files from a backup store, check
their checksums, and replay the log as a restore would. This needs no running cluster.`
	}
	return a.Command(app.Spec{
		Use: name + " FILE|- [flags]", Short: short, Example: "  taskraft snapshot " + name + " monday.backup",
		Long: long, Rows: rows, Args: checkFileOrStore,
		Run: func(ctx context.Context, args []string) error {
			if from.location != "" {
				return verifyStore(ctx, a, from)
			}
			f, err := openBackup(a, args[0], &from.accessConfig)
			if err != nil {
				return err
			}
			defer f.Close()
			v := f.view
			scratch := spill.NewTemp()
			defer scratch.Close()
			m, err := f.archive.LoadState(ctx, &fsm.Spill{Keep: scratch.Keep})
			switch {
			case err == nil:
				v.Counts = new(BackupCounts)
				v.Counts.Tasks, v.Counts.Sessions, v.Counts.Queues = m.Counts()
				if !verify {
					v.Contents = listContents(m)
				}
			case verify || ctx.Err() != nil:
				return cmp.Or(ctx.Err(), backupFailure(args[0], err))
			default: // the header is still worth printing, because it names the version that can read the backup
				a.Warn("cannot list the backup's contents: %v", err)
			}
			return a.Printer().PrintObject(v, v.File, v.describe)
		},
	})
}
