package snapshotcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func snapshotRestoreCommand(a *app.App) *cobra.Command {
	var o client.RestoreOptions
	var from storeFlags
	var paused, isPausedSet bool
	return a.Command(app.Spec{
		Use: "restore FILE|- [flags]", Short: "Restore a backup into a new cluster",
		Long: `Restore a backup into a new cluster, in which nothing has ever been submitted or
configured. Start its masters with --await-restore to keep applications out until then.

The restore is atomic: it takes effect on all masters or on none. If the leader fails
meanwhile, the command continues with the next leader.

The cluster keeps its own id. Tasks that were running when the backup was taken are
requeued, and task ids and fencing tokens continue far above the old cluster's.

A restore from a file or with --until repeats the work that has finished since. The cluster
therefore starts paused: cancel that work, and run taskraft cluster resume. Kill a finished
saga instead of cancelling it, so that it does not compensate.

With - the backup is read from standard input, and restored only if it is complete.

With --store instead of a file, the latest state in a backup store is restored. Add --until
for point-in-time recovery.`,
		Example: "  taskraft snapshot restore monday.backup\n  ssh vault cat monday.backup | taskraft snapshot restore -\n  taskraft snapshot restore --store /mnt/backups --until 10m",
		Rows: slices.Concat(a.DataRows(), settings.Table{
			{Flag: "paused", Value: settings.OptionalSwitch(&paused, &isPausedSet), Doc: "start no task and expire no record until taskraft cluster resume; the default, except for the latest state of a store"},
			{Flag: "keep-tokens", Value: settings.Switch(&o.KeepTokens), Doc: "also restore the backup's tokens, including any that were revoked later; both clusters must have the same key"},
		}, replayRows(&from)),
		Args: checkFileOrStore,
		Run: func(ctx context.Context, args []string) error {
			var f backupFile
			var at time.Time
			var err error
			if from.location != "" {
				f, at, err = replayToFile(ctx, a, from)
			} else {
				f, err = openBackup(a, args[0], &from.accessConfig)
			}
			if err != nil {
				return err
			}
			defer f.Close()
			o.Resume = !paused
			if !isPausedSet {
				o.Resume = from.location != "" && from.until.IsZero()
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				resp, err := c.RestoreSnapshotWith(ctx, f, o)
				if err != nil {
					return err
				}
				warnOfExpired(a, resp)
				if from.location != "" && a.Printer().IsHumanReadable() {
					a.Info("the archive, stored output and events are restored only if the masters have this store as their --backup-store: see taskraft cluster health")
				}
				return a.Printer().PrintObject(resp, resp.GetClusterId(), func(w io.Writer) error { return describeRestore(w, resp, at, !o.Resume) })
			})
		},
	})
}

func warnOfExpired(a *app.App, resp *taskraftv1.RestoreSnapshotResponse) {
	expired := phrase.Plural(int(resp.GetExpiredDeadLetters()), "expired dead letter")
	switch {
	case resp.GetExpiredDeadLetters() == 0:
	case resp.GetRetentionPaused():
		a.Warn("the backup has %s, which retention deletes when you resume them: retry them, or raise --retain-dead first", expired)
	default:
		a.Warn("the backup has %s, which retention deletes now: to rescue them, restore it into a new cluster with --paused", expired)
	}
}

func describeRestore(w io.Writer, resp *taskraftv1.RestoreSnapshotResponse, at time.Time, paused bool) error {
	text := fmt.Sprintf("cluster %s was restored from cluster %s at log entry %d: %s\n",
		resp.GetClusterId(), resp.GetFromClusterId(), resp.GetIndex(), phrase.Plural(int(resp.GetTasks()), "task"))
	if !at.IsZero() {
		text += "the state is that of " + at.Local().Format(time.RFC3339) + "\n"
	}
	if paused {
		text += "the cluster is paused, because work that has finished since would run again: cancel that work (kill sagas, which would compensate), and run taskraft cluster resume\n"
	}
	if names := resp.GetPausedQueues(); len(names) > 0 {
		text += "queues that were paused in the backup: " + strings.Join(names, ", ") + "\n"
	}
	if names := resp.GetPausedSchedules(); len(names) > 0 {
		text += "schedules that were paused in the backup: " + strings.Join(names, ", ") + "\n"
	}
	_, err := io.WriteString(w, text)
	return err
}
