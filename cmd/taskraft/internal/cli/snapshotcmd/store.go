package snapshotcmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/mirror"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// storeFlags selects a backup store, a cluster in it, and a point in time.
type storeFlags struct {
	location, cluster string
	until             time.Time
	outageTimeout     time.Duration
	accessConfig      mastercmd.BackupConfig
}

func storeRows(from *storeFlags) settings.Table {
	return slices.Concat(settings.Table{
		{Flag: "store", Arg: "STORE", Value: settings.Text(&from.location, mastercmd.CheckStore), Doc: "backup store to read: s3://BUCKET/PREFIX or a directory", Example: "/mnt/backups"},
		{Flag: "cluster-id", Arg: "ID", Value: settings.Text(&from.cluster, settings.Match("a cluster id", `[0-9a-f]+`)), Doc: "cluster whose backups to read, if the store has several"},
	}.MarkAsFilters(), settings.Table{
		{Flag: "store-timeout", Arg: "DURATION", Default: "5m", Value: settings.Duration(&from.outageTimeout, 0, 24*time.Hour), Doc: "how long to wait for a backup store that fails or hangs; 0 tries once, for up to 20s"},
	}, from.accessConfig.AccessRows())
}

func replayRows(from *storeFlags) settings.Table {
	return append(storeRows(from), &settings.Row{
		Flag: "until", Arg: "TIME", Narrows: true, Value: app.TimeOrAgoValue{P: &from.until}, Doc: "with --store, stop at this time; 1h or 2d means that long ago (default the latest state)",
	})
}

// checkFileOrStore is an argument check that accepts either one file or --store.
func checkFileOrStore(cmd *cobra.Command, args []string) []settings.Problem {
	if cmd.Flags().Changed("store") {
		if len(args) > 0 {
			return []settings.Problem{{Where: "--store", Problem: "cannot be combined with a file", Do: "remove one of them"}}
		}
		return nil
	}
	for _, flag := range []string{"until", "cluster-id"} {
		if cmd.Flags().Changed(flag) {
			return []settings.Problem{{Where: "--" + flag, Problem: "requires --store", Do: "remove it, or read a backup store instead of a file"}}
		}
	}
	return CheckOneFileArg(cmd, args)
}

func listStore(ctx context.Context, a *app.App, from storeFlags) (chain.Repository, []chain.File, error) {
	r, err := from.accessConfig.Open(a, from.location)
	if err != nil {
		return r, nil, err
	}
	r.OutageTimeout = from.outageTimeout
	var warnedAt time.Time
	r.OnRetry = func(err error) {
		if time.Since(warnedAt) >= retryWarningInterval {
			warnedAt = time.Now()
			a.Warn("%v; retrying", err)
		}
	}
	files, err := r.List(ctx, from.cluster)
	if err != nil {
		return r, nil, storeFailure(ctx, from.location, err, checkAccessAdvice)
	}
	return r, files, nil
}

const (
	retryWarningInterval = 30 * time.Second
	checkAccessAdvice    = "check the store's address and your credentials"
)

// storeFailure returns the command's failure for an error of reading a store. An unavailable store
// has its own exit code and advice, because the backup in it may be intact.
func storeFailure(ctx context.Context, location string, err error, advice string) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, chain.ErrUnavailable) {
		return exit.With(exit.Deadline, "check --backup-endpoint and the store's health, and run the command again; --store-timeout sets how long it waits", "%s: %w", location, err)
	}
	return exit.With(exit.Data, advice, "%s: %w", location, err)
}

// listClusterFiles is like listStore, but fails if the files belong to more than one cluster.
func listClusterFiles(ctx context.Context, a *app.App, from storeFlags) (chain.Repository, []chain.File, error) {
	r, files, err := listStore(ctx, a, from)
	clusters := make(map[string]bool)
	for _, f := range files {
		clusters[f.Cluster] = true
	}
	if len(clusters) > 1 {
		err = exit.With(exit.Usage, "choose one with --cluster-id; taskraft snapshot list shows their times", "%s has backups of several clusters: %s", from.location, strings.Join(app.SortedKeys(clusters), ", "))
	}
	return r, files, err
}

// listFilesWithHistory returns the result of listClusterFiles, followed by the files that hold that
// cluster's history: its archived tasks, stored output and events.
func listFilesWithHistory(ctx context.Context, a *app.App, from storeFlags) (chain.Repository, []chain.File, error) {
	r, files, err := listClusterFiles(ctx, a, from)
	if err != nil || len(files) == 0 {
		return r, files, err
	}
	from.cluster = mirror.Dir(files[0].Cluster)
	_, more, err := listStore(ctx, a, from)
	return r, append(files, more...), err
}

// withReplayedState rebuilds the state that from selects, passes it to use, and then discards it.
func withReplayedState(ctx context.Context, a *app.App, r chain.Repository, files []chain.File, from storeFlags, use func(*chain.State) error) error {
	scratch := spill.NewTemp()
	defer scratch.Close()
	s, err := r.Replay(ctx, files, from.until, scratch)
	if err != nil {
		advice := "compare --until, --cluster-id and --backup-key-file with the output of taskraft snapshot list"
		if e, ok := errors.AsType[*chain.IncompleteError](err); ok {
			advice = "check your access to the file, if it exists; to go without the later changes, use --until " + e.Until.Format(time.RFC3339Nano)
		}
		return storeFailure(ctx, from.location, err, advice)
	}
	if s.Skipped != nil {
		a.Warn("the replay started from an older full backup: %v", s.Skipped)
	}
	if last := lastChangeTime(files); from.until.After(last) {
		a.Warn("--until is after the last change in the store, at %s: any later changes were not backed up", last.UTC().Format(time.RFC3339))
	}
	return use(s)
}

// lastChangeTime returns the time of the newest change in the given files.
func lastChangeTime(files []chain.File) (last time.Time) {
	for _, f := range files {
		if f.Time.After(last) {
			last = f.Time
		}
	}
	return last
}

// verifyStore checks every file of a cluster, and replays the chosen state.
func verifyStore(ctx context.Context, a *app.App, from storeFlags) error {
	r, files, err := listFilesWithHistory(ctx, a, from)
	if err != nil {
		return err
	}
	v := &BackupView{File: from.location, Counts: new(BackupCounts)}
	failures := make(map[string]error)
	for _, f := range files {
		v.Size += f.Size
		switch err := r.Check(ctx, f); {
		case errors.Is(err, backup.ErrDamaged), errors.Is(err, fs.ErrNotExist):
			failures[f.Name()] = err
		case err != nil:
			return storeFailure(ctx, from.location, err, checkAccessAdvice)
		}
	}
	if r, files, err = listFilesWithHistory(ctx, a, from); err != nil || ctx.Err() != nil { // list again, because some files may have expired during the checks
		return cmp.Or(ctx.Err(), err)
	}
	failed := 0
	for _, f := range files {
		if err := failures[f.Name()]; err != nil {
			a.Warn("%v", err)
			failed++
		}
	}
	if failed > 0 {
		return exit.With(exit.Data, "check the store, and save a backup now with taskraft snapshot save", "%s: %s failed verification", from.location, phrase.Plural(failed, "file"))
	}
	files = slices.DeleteFunc(files, func(f chain.File) bool { return f.Kind == chain.History })
	return withReplayedState(ctx, a, r, files, from, func(s *chain.State) error {
		if err := verifyHistory(ctx, a, r, from.location, files[0].Cluster); err != nil {
			return err
		}
		v.Info = s.Info
		v.Counts.Tasks, v.Counts.Sessions, v.Counts.Queues = s.Machine.Counts()
		return a.Printer().PrintObject(v, v.File, v.describe)
	})
}

// verifyHistory checks the store's copy of the cluster's archived tasks, stored output and events.
// It fails if the store has lost files. It only warns about gaps, which the cluster itself may have
// too.
func verifyHistory(ctx context.Context, a *app.App, r chain.Repository, location, cluster string) error {
	switch report, err := mirror.Verify(ctx, r, cluster); {
	case err != nil:
		return storeFailure(ctx, location, err, "check the store and --backup-key-file")
	case len(report.Lost) > 0:
		return exit.With(exit.Data, "check what deletes files from the store; a running cluster uploads them again within an hour",
			"%s: files of the history are missing: %s", location, strings.Join(report.Lost, ", "))
	case len(report.Gaps) > 0:
		a.Warn("the history in the store has gaps, in: %s", strings.Join(report.Gaps, ", "))
	case !report.Listed:
		a.Warn("the store has no complete upload of this cluster's archive, stored output and events")
	}
	return nil
}

// replayToFile writes the chosen state to a temporary backup file, and returns the time of that state.
func replayToFile(ctx context.Context, a *app.App, from storeFlags) (backupFile, time.Time, error) {
	var at time.Time
	r, files, err := listClusterFiles(ctx, a, from)
	if err != nil {
		return nil, at, err
	}
	f, err := spill.NewTemp().Spool()
	if err != nil {
		return nil, at, exit.With(exit.Data, "set TMPDIR to a writable directory", "%w", err)
	}
	err = withReplayedState(ctx, a, r, files, from, func(s *chain.State) error {
		at = s.Info.TakenAt
		if err := backup.Write(io.NewOffsetWriter(f, 0), s.Info, s.Machine.Snapshot()); err != nil {
			return exit.With(exit.Data, "set TMPDIR to a directory with enough free space", "write the replayed backup: %w", err)
		}
		return nil
	})
	if err != nil {
		_ = f.Close()
		return nil, at, err
	}
	return f, at, nil
}
