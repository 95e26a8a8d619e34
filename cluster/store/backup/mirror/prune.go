package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// restoreWindow is how far back a restore can go. The oldest full backup predates the retention by up to one interval,
// and is deleted only after the next.
func (u *Uploader) restoreWindow() time.Duration { return u.cfg.Retention + 2*u.cfg.FullInterval }

// prune deletes the files of a stream that no restore needs.
func (u *Uploader) prune(ctx context.Context, stream string, kept segment.Spans, s State) {
	if stream == manifestStream {
		u.remove(ctx, stream, func(f *stored) bool { return f.outdated })
		return
	}
	window := u.restoreWindow()
	current := u.current(stream)
	redundant := redundantFiles(u.files[stream])
	superseded := supersededSpans(u.files[stream], func(f *stored) bool { return !redundant[f] && s.Now.Sub(f.Time) >= window })
	u.remove(ctx, stream, func(f *stored) bool {
		own := segment.Spans{spanOf(f.File)}.Minus(superseded[f])
		switch {
		case len(own) == 0, redundant[f] && covers(current, f.File), s.Complete && s.Now.Sub(f.Time) >= maxAge+window:
			return true
		case !s.Complete, len(own.Intersect(kept)) > 0:
			delete(u.unneeded, f.File)
			return false
		}
		u.unneeded[f.File] = cmp.Or(u.unneeded[f.File], time.Now())
		return time.Since(u.unneeded[f.File]) >= window
	})
}

// supersededSpans returns the positions of each outdated file that a settled replacement has too. A settled file was
// uploaded before every remaining restore point.
func supersededSpans(files []*stored, settled func(*stored) bool) map[*stored]segment.Spans {
	superseded := map[*stored]segment.Spans{}
	files = slices.SortedFunc(slices.Values(files), olderFirst)
	slices.Reverse(files)
	outdated := slices.DeleteFunc(slices.Clone(files), func(f *stored) bool { return !f.outdated })
	current := slices.DeleteFunc(files, func(f *stored) bool { return f.outdated })
	var later segment.Spans
	for _, f := range slices.Concat(current, outdated) {
		own := segment.Spans{spanOf(f.File)}
		if f.outdated {
			superseded[f] = own.Intersect(later)
		}
		if settled(f) {
			later = later.Plus(own...)
		}
	}
	return superseded
}

// remove deletes the expired files of a stream, oldest first. A bucket may lock its objects for a minimum time, so a
// refusal is no failure of the backup. It leaves the remaining files to the next pass.
func (u *Uploader) remove(ctx context.Context, stream string, expired func(*stored) bool) {
	var refusal error
	slices.SortFunc(u.files[stream], olderFirst)
	u.files[stream] = slices.DeleteFunc(u.files[stream], func(f *stored) bool {
		if !expired(f) || refusal != nil {
			return false
		}
		refusal = u.cfg.Remove(ctx, f.File)
		if refusal == nil {
			delete(u.unneeded, f.File)
		}
		return refusal == nil
	})
	if len(u.files[stream]) == 0 {
		delete(u.files, stream)
	}
	if refusal != nil {
		u.warnNotDeleted(ctx, refusal)
	}
}

func (u *Uploader) warnNotDeleted(ctx context.Context, refusal error) {
	if ctx.Err() == nil && time.Since(u.warnedAt) >= listEvery {
		u.warnedAt = time.Now()
		u.log.Warn("expired backup file not deleted yet", slog.Any("err", refusal))
	}
}
