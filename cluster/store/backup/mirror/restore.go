package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// ErrNoHistory means that the store has no history files for a cluster.
var ErrNoHistory = errors.New("the backup store has no history of the restored cluster")

// ErrSkipped means that the restore has skipped some files that are missing, corrupt or outdated.
// Everything else was restored, and a retry would not help.
var ErrSkipped = errors.New("some files of the history are missing, damaged or outdated")

// Restore imports the history of the cluster from whose backup this cluster was restored.
type Restore struct {
	chain.Repository
	Origin  string
	Sources []Source
	Archive func() fsm.Archive // returns the restored cluster's current archive state
	// Left is called to report progress, with the number of bytes that remain to be imported.
	Left func(bytes uint64)
	Log  *slog.Logger

	olderDeletions *forgottenDeletions
}

// Run imports the history files into r.Sources. If several files hold the same range, it uses the
// oldest usable one, because later files may omit deleted tasks. It can be called again after an
// error, and then downloads only the ranges that are still missing.
func (r Restore) Run(ctx context.Context) error {
	listed, err := r.List(ctx, Dir(r.Origin))
	if err != nil || len(listed) == 0 {
		return cmp.Or(err, ErrNoHistory)
	}
	r.olderDeletions = new(forgottenDeletions)
	r.olderDeletions.files, listed = splitDeletionFiles(listed)
	var files []*storedFile
	for _, f := range listed {
		files = append(files, &storedFile{File: f})
	}
	unusable := map[*storedFile]error{}
	for before := -1; before != len(files); {
		before = len(files)
		if err := r.importOldest(ctx, files, unusable); err != nil {
			return err
		}
		files = slices.DeleteFunc(files, func(f *storedFile) bool { return unusable[f] != nil })
	}
	return cmp.Or(r.reportMissing(files, unusable), r.reportLost(ctx))
}

// reportLost returns ErrSkipped if the manifest lists a range that no file covers. A damaged
// manifest does not fail the restore.
func (r Restore) reportLost(ctx context.Context) error {
	report, err := Verify(ctx, r.Repository, r.Origin)
	if errors.Is(err, chain.ErrUnavailable) {
		return err
	}
	if len(report.Lost) == 0 {
		return ctx.Err()
	}
	r.Log.Error("a part of the history is not restored", slog.Any("missing", report.Lost))
	return ErrSkipped
}

// importOldest imports the files into r.Sources, from the end of each stream backward. It skips a
// file whose range is covered by older files. It records permanent failures in unusable, and
// returns the first other error.
func (r Restore) importOldest(ctx context.Context, files []*storedFile, unusable map[*storedFile]error) (firstErr error) {
	redundant := redundantFiles(files)
	files = slices.DeleteFunc(slices.Clone(files), func(f *storedFile) bool { return redundant[f] })
	slices.SortFunc(files, func(a, b *storedFile) int {
		return cmp.Or(cmp.Compare(a.Timeline, b.Timeline), cmp.Compare(b.Last, a.Last), olderFirst(a, b))
	})
	var remaining int64
	for _, f := range files {
		remaining += f.Size
	}
	for _, f := range files {
		r.Left(uint64(remaining))
		remaining -= f.Size
		switch err := r.importFile(ctx, f.File); {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, backup.ErrDamaged), errors.Is(err, errOutdated), err != nil && r.CheckKey(f.File) != nil:
			unusable[f] = err
		default:
			firstErr = cmp.Or(firstErr, err)
		}
	}
	return firstErr
}

// reportMissing returns an error if an unusable file has left a part of the history unrestored. An
// unusable file is harmless if usable files cover its range, and those files have lost no task to a
// deletion after the restore point.
func (r Restore) reportMissing(usable []*storedFile, unusable map[*storedFile]error) error {
	complete := map[string]segment.Spans{}
	for _, f := range usable {
		if deletionsSinceUpload(f.File, r.Archive().Erased) >= 0 { // the file was not affected by any deletion after the restore point
			complete[f.Timeline] = complete[f.Timeline].Plus(fileSpan(f.File))
		}
	}
	var missingKey, skipped error
	for f, err := range unusable {
		switch {
		case covers(complete[f.Timeline], f.File):
		case r.CheckKey(f.File) != nil:
			missingKey = err
		default:
			skipped = ErrSkipped
			r.Log.Error("a part of the history is not restored", slog.String("file", f.Name()), slog.Any("err", err))
		}
	}
	return cmp.Or(missingKey, skipped)
}

func (r Restore) importFile(ctx context.Context, f chain.File) error {
	for _, source := range r.Sources {
		read := func() ([]byte, error) { return r.readApplyingOlderDeletions(ctx, source, f) }
		if err := source.Import(ctx, f.Timeline, fileSpan(f), read); err != nil {
			return err
		}
	}
	return nil
}

// readApplyingOlderDeletions downloads a file, and removes the tasks that were deleted since its
// upload. That is needed only if some of those deletions are too old to be in the restored state,
// because the source applies the others itself.
func (r Restore) readApplyingOlderDeletions(ctx context.Context, source Source, f chain.File) ([]byte, error) {
	download := func() ([]byte, error) {
		var content bytes.Buffer
		if err := r.Read(ctx, f, &content); err != nil {
			return nil, err
		}
		return content.Bytes(), nil
	}
	archive := r.Archive()
	s := State{Erased: archive.Erased, Erasures: archive.Erasures}
	if firstDeletionAfter(f, s.Erased) >= s.oldestDeletionNumber() {
		return download()
	}
	forgotten, err := r.olderDeletions.sinceUpload(ctx, r.Repository, f, s)
	if err != nil {
		return nil, err
	}
	return source.Purge(ctx, f.Timeline, download, forgotten.isErased)
}
