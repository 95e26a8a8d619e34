package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// restoreWindow returns how far back a restore can go. That exceeds the retention period by twice
// the interval between full backups. The oldest full backup can be one interval older than the
// retention period, and it is deleted only at the next full backup.
func (u *Uploader) restoreWindow() time.Duration { return u.cfg.Retention + 2*u.cfg.FullInterval }

// prune deletes the files of a stream that no restore needs.
func (u *Uploader) prune(ctx context.Context, stream string, retained segment.Spans, s State) {
	if stream == manifestStream {
		u.removeExpired(ctx, stream, func(f *storedFile) bool { return f.outdated })
		return
	}
	window := u.restoreWindow()
	current := u.currentSpans(stream)
	redundant := redundantFiles(u.files[stream])
	superseded := supersededSpans(u.files[stream], func(f *storedFile) bool { return !redundant[f] && s.Now.Sub(f.Time) >= window })
	u.removeExpired(ctx, stream, func(f *storedFile) bool {
		own := segment.Spans{fileSpan(f.File)}.Minus(superseded[f])
		switch {
		case len(own) == 0, redundant[f] && covers(current, f.File), s.Complete && s.Now.Sub(f.Time) >= maxFileAge+window:
			return true
		case !s.Complete, len(own.Intersect(retained)) > 0:
			delete(u.unneededSince, f.File)
			return false
		}
		u.unneededSince[f.File] = cmp.Or(u.unneededSince[f.File], time.Now())
		return time.Since(u.unneededSince[f.File]) >= window
	})
}

// supersededSpans returns, for each outdated file, the part of its range that a replacement file
// makes unnecessary. A replacement counts only if isSettled returns true, which means that it was
// uploaded before the earliest time that can still be restored.
func supersededSpans(files []*storedFile, isSettled func(*storedFile) bool) map[*storedFile]segment.Spans {
	superseded := map[*storedFile]segment.Spans{}
	files = slices.SortedFunc(slices.Values(files), olderFirst)
	slices.Reverse(files)
	outdated := slices.DeleteFunc(slices.Clone(files), func(f *storedFile) bool { return !f.outdated })
	current := slices.DeleteFunc(files, func(f *storedFile) bool { return f.outdated })
	var later segment.Spans
	for _, f := range slices.Concat(current, outdated) {
		own := segment.Spans{fileSpan(f.File)}
		if f.outdated {
			superseded[f] = own.Intersect(later)
		}
		if isSettled(f) {
			later = later.Plus(own...)
		}
	}
	return superseded
}

// removeExpired deletes the expired files of a stream, oldest first. A bucket may lock its objects
// for a minimum time, so a rejected deletion does not fail the backup. The remaining files are then
// left to the next pass.
func (u *Uploader) removeExpired(ctx context.Context, stream string, isExpired func(*storedFile) bool) {
	var removeErr error
	slices.SortFunc(u.files[stream], olderFirst)
	u.files[stream] = slices.DeleteFunc(u.files[stream], func(f *storedFile) bool {
		if !isExpired(f) || removeErr != nil {
			return false
		}
		removeErr = u.cfg.Remove(ctx, f.File)
		if removeErr == nil {
			delete(u.unneededSince, f.File)
		}
		return removeErr == nil
	})
	if len(u.files[stream]) == 0 {
		delete(u.files, stream)
	}
	if removeErr != nil {
		u.warnDeleteFailed(ctx, removeErr)
	}
}

func (u *Uploader) warnDeleteFailed(ctx context.Context, removeErr error) {
	if ctx.Err() == nil && time.Since(u.warnedAt) >= listInterval {
		u.warnedAt = time.Now()
		u.log.Warn("failed to delete expired backup file; will retry", slog.Any("err", removeErr))
	}
}
