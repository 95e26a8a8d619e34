package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/snapshotcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

func clusterRecoverCommand(a *app.App) *cobra.Command {
	var dir, confirm string
	var config mastercmd.BackupConfig
	return a.Command(app.Spec{
		Use: "recover --data-dir DIR FILE [flags]", Short: "Recover from quorum loss by exporting a surviving master's data",
		Long: `Export the replicated state from a stopped master's data directory to a new backup, and
retire the directory. Use this only if a majority of the masters is permanently lost. A
cluster that still has a quorum recovers automatically, and you back it up with taskraft
snapshot save.

Changes that were acknowledged without this master are lost. Of the surviving directories,
choose the one with the highest term, and then the highest log entry. Without --confirm, the
command only reports what a directory contains.

Restore the backup into masters with empty data directories with taskraft snapshot restore.
Attempts that were running become invalid, and their tasks run again. Never restart the old
masters, because they would assign the same tasks.`,
		Example: "  taskraft cluster recover --data-dir /var/lib/taskraft rest.backup\n" +
			"  taskraft cluster recover --data-dir /var/lib/taskraft \\\n    --confirm 06a978840a047d59 rest.backup",
		Rows: slices.Concat(a.Config.OutputRows(), settings.Table{
			{Flag: "data-dir", Arg: "DIR", Value: settings.Path(&dir), Doc: "data directory of a stopped master"},
			{Flag: "confirm", Arg: "CLUSTER", Value: settings.Text(&confirm, nil), Doc: "id of the lost cluster; confirms the export"},
			config.KeyRow(),
		}),
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			problems := snapshotcmd.CheckOneFileArg(cmd, args)
			if len(args) > 0 && args[0] == snapshotcmd.StdioName {
				problems = append(problems, settings.Problem{Where: "argument FILE", Problem: "not a file", Got: phrase.Quoted(snapshotcmd.StdioName), Want: "FILE", Do: "specify a file: the backup may be the only remaining copy"})
			}
			if dir == "" {
				problems = append(problems, app.MissingArg("--data-dir", "--data-dir /var/lib/taskraft")...)
			}
			return problems
		},
		Run: func(ctx context.Context, args []string) error {
			keys, err := config.ReadKeys()
			if err != nil {
				return err
			}
			return recoverState(ctx, a, dir, confirm, args[0], keys)
		},
	})
}

// recoverState exports the state in a data directory to a backup file, and retires the directory.
// If confirm is empty, it only describes the state. keys encrypts the file, unless it is nil.
func recoverState(ctx context.Context, a *app.App, dir, confirm, file string, keys backup.Cipher) (err error) {
	s, err := restore.OpenRecovery(ctx, dir, a.Version, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	v := &recoverView{Dir: dir, Info: s.Info, Counts: new(snapshotcmd.BackupCounts)}
	v.Counts.Tasks, v.Counts.Sessions, v.Counts.Queues = s.Counts()
	switch {
	case confirm == "":
		v.Next = fmt.Sprintf("taskraft cluster recover --data-dir %s --confirm %s %s", dir, s.Info.ClusterID, file)
		return a.Printer().PrintObject(v, s.Info.ClusterID, v.describe)
	case confirm != s.Info.ClusterID:
		return exit.With(exit.Conflict, "--confirm "+s.Info.ClusterID, "%s holds cluster %s, not %s", dir, s.Info.ClusterID, confirm)
	}
	written, err := snapshotcmd.CreateBackupFile(file, "", keys, func(w io.Writer) error { return s.Write(ctx, w) })
	if err != nil {
		return err
	}
	if err := s.Retire(file); err != nil {
		return err
	}
	v.File = written.File
	v.Size = written.Size
	v.Key = written.Key
	v.Next = "taskraft snapshot restore " + file
	return a.Printer().PrintObject(v, file, v.describe)
}

// recoverView is the output of `cluster recover`.
type recoverView struct {
	Dir string `json:"dir"`
	snapshotcmd.BackupView
	Next string `json:"next"`
}

func (v *recoverView) describe(w io.Writer) error {
	file := "none written yet"
	next := "if no other directory has a later entry, and a majority is permanently lost: " + v.Next
	if v.File != "" {
		file = fmt.Sprintf("%s, %d bytes; %s is retired", v.File, v.Size, v.Dir)
		next = "form a new cluster with empty data directories, then: " + v.Next
	}
	return show.Fields(w,
		"data of", fmt.Sprintf("%s, cluster %s", v.Master, v.ClusterID),
		"entry", fmt.Sprintf("%d of term %d", v.Index, v.Term),
		"state", fmt.Sprintf("%s in %s", phrase.Plural(v.Counts.Tasks, "task"), phrase.Plural(v.Counts.Queues, "queue")),
		"read", v.TakenAt.Local().Format(time.RFC3339),
		"backup", file,
		"key", v.Key,
		"next", next,
	)
}
