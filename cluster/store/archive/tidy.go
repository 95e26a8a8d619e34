package archive

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// restFactor is how much longer the keeper rests than it works.
	restFactor = 4
	// retryAfter is the pause, in units of Config.PollInterval, after the keeper has failed on a file.
	retryAfter = 12
)

// keeper is the goroutine that looks after the closed files.
type keeper struct {
	*Archive
	reader
	restAt time.Time // since when it has worked
}

func (a *Archive) keep(ctx context.Context) {
	k := keeper{Archive: a}
	for sleep.For(ctx, aligned.Next(a.cfg.PollInterval)) == nil {
		if !a.current() {
			continue
		}
		k.restAt = time.Now()
		for which := range fsm.SeriesCount {
			k.loadAgain(which)
		}
		k.skipErasures()
		for _, f := range k.untidy() {
			if k.postpone(ctx, f, k.tidy(ctx, f)); ctx.Err() != nil {
				return
			}
		}
		if pair := k.mergeable(); pair != nil {
			k.postpone(ctx, pair[0], k.rewrite(ctx, pair...))
		}
	}
}

// mergeable returns two neighbours that should be one file, or nil. Deletions and restarts close files early. Those
// that would be removed within the same FileAge are merged, and so are the overlapping files that a crash during a
// merge leaves.
func (k *keeper) mergeable() []*file {
	k.mu.Lock()
	defer k.mu.Unlock()
	ready := func(f *file) bool { return !f.growing && !f.damaged && !time.Now().Before(f.retryAt) }
	period := func(f *file) uint64 { return f.finished.max / uint64(k.cfg.FileAge) }
	for which := range k.series {
		files := k.series[which].files
		for i := 1; i < len(files); i++ {
			f, g := files[i-1], files[i]
			small := f.size+g.size <= k.fileBytes() && (f.count == 0 || period(g) <= period(f))
			if (small && g.covers.Has(f.covers.Last()+1) || f.covers.Last() == g.covers.Last()) && ready(f) && ready(g) {
				return []*file{f, g}
			}
		}
	}
	return nil
}

// postpone leaves a file alone for a while after an error, so that it does not hold up the others.
func (k *keeper) postpone(ctx context.Context, f *file, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	k.cfg.Logger.Warn("archive file not rewritten", slog.String("file", f.path), slog.Any("err", err))
	k.mu.Lock()
	defer k.mu.Unlock()
	f.retryAt = time.Now().Add(retryAfter * k.cfg.PollInterval)
	failed, ok := errors.AsType[*fs.PathError](err)
	f.unreadable = ok && failed.Path == f.path
	f.damaged = f.damaged || f.unreadable
}

// skipErasures marks the closed files that the latest erasures do not concern.
func (k *keeper) skipErasures() {
	var behind []*file
	k.mu.Lock()
	for i := range k.series {
		for _, f := range k.series[i].files {
			if !f.growing && f.erased < k.state.Erased {
				behind = append(behind, f)
			}
		}
	}
	k.mu.Unlock()
	for _, f := range behind {
		if touched, seen := k.touched(f); !touched {
			k.mu.Lock()
			f.erased = seen
			k.mu.Unlock()
		}
	}
}

// rest keeps the keeper to its share of the time.
func (k *keeper) rest(ctx context.Context) error {
	if worked := time.Since(k.restAt); worked > 5*time.Millisecond {
		_ = sleep.For(ctx, restFactor*min(worked, time.Second))
		k.restAt = time.Now()
	}
	return ctx.Err()
}

// mustRewrite reports whether a file is known to be worth rewriting. With mu held.
func (k *keeper) mustRewrite(f *file) bool {
	calm := time.Since(k.rawAt) > k.cfg.BatchAge
	return f.damaged || f.raw > 0 && calm || f.count > 0 && f.finished.min+uint64(k.cfg.VerifyInterval) < k.expired()
}

// untidy returns the files that have work for the keeper: all urgent ones, and one other.
func (k *keeper) untidy() (urgent []*file) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var other []*file
	for i := range k.series {
		for _, f := range k.series[i].files {
			switch {
			case f.growing, time.Now().Before(f.retryAt):
			case f.damaged, k.overdue(f.erased), f.erased < k.state.Erased && time.Since(f.rewritten) >= k.cfg.RewriteInterval:
				urgent = append(urgent, f)
			case k.mustRewrite(f), time.Since(f.verified) >= k.cfg.VerifyInterval:
				other = []*file{f}
			}
		}
	}
	k.forgetErased()
	return append(urgent, other...)
}

// tidy rewrites a file if it has deleted or long expired records, damage, or uncompressed blocks.
func (k *keeper) tidy(ctx context.Context, f *file) error {
	k.mu.Lock()
	was, erased, rewrite := *f, k.erased.total, k.mustRewrite(f)
	replaced := f.unreadable && len(f.covers.Intersect(k.lacks(f.series))) == 0
	k.mu.Unlock()
	if replaced {
		k.replace(nil, f)
		return remove(f.path)
	}
	src, err := openSource(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		k.replace(nil, f)
		return nil
	} else if err != nil {
		return err
	}
	defer src.Close()
	entries, salvaged, err := k.directory(src, was.entries)
	if err != nil {
		return err
	}
	rewrite = rewrite || salvaged
	verify := time.Since(was.verified) >= k.cfg.VerifyInterval
	for i := 0; i < len(entries) && !rewrite; i++ {
		if rewrite, err = k.inspect(src, f.series, &entries[i], verify); isDamage(err) {
			k.suspect(f, err)
			rewrite = true
		} else if err = errors.Join(err, k.rest(ctx)); err != nil {
			return err
		}
	}
	if rewrite {
		_ = src.Close() // Windows does not replace or remove an open file
		return k.rewrite(ctx, f)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if f.erased = erased; verify {
		f.verified = time.Now()
	}
	return nil
}

// inspect reports whether a block has a deleted record. With verify it checks the block in any case, and also reports a
// record that is past its own limit.
func (k *keeper) inspect(src source, series fsm.Series, e *entry, verify bool) (obsolete bool, err error) {
	filter, err := k.filter(src, e)
	if err != nil {
		return false, err
	}
	k.mu.Lock()
	touched := k.erased.mayTouch(series, e, filter)
	expiry := k.expiry()
	k.mu.Unlock()
	touched = touched || (verify && filter.mayHave([]uint64{limitedKey}))
	if !touched && verify {
		return false, k.block.Read(src, e.recordsAt, src.size)
	} else if !touched {
		return false, nil
	}
	raw, err := k.records(src, e.recordsAt, src.size)
	if err == nil {
		err = k.each(raw, func(r Record) { obsolete = obsolete || k.isErased(r) || expiry.pastLimit(r.Task) })
	}
	return obsolete, err
}

// sift returns a batch with the records of a block that covers a span, as far as they are within another one
// and are still kept.
func (a *Archive) sift(x *reader, raw []byte, covers, within Span) (*batch, error) {
	a.mu.Lock()
	expiry := a.expiry()
	a.mu.Unlock()
	b := newBatch(Span{From: max(within.From, covers.From), To: min(within.To, covers.To)})
	err := eachRecord(&x.tasks, raw, covers.From, 0, math.MaxUint64, func(r Record) {
		if b.From <= r.Number && r.Number <= b.To && !expiry.covers(r.Task) && !a.isErased(r) {
			b.add(&x.packer, r)
		}
	})
	return b, err
}

// rewrite replaces some neighbouring files by one, which has the name of the first.
func (k *keeper) rewrite(ctx context.Context, files ...*file) error {
	k.mu.Lock()
	f, erased := files[0], k.erased.total
	k.mu.Unlock()
	out, err := k.create(f.path+unfinished, 0)
	if err != nil {
		return err
	}
	defer out.discard()
	for _, from := range files {
		if err := k.copyKept(ctx, from, out); err != nil {
			return err
		}
	}
	if len(out.entries) == 0 {
		k.replace(nil, f)
		return remove(f.path)
	}
	next, err := k.finish(out, f.path, f.series, erased)
	if err != nil {
		return err
	}
	if next.rewritten = time.Now(); !k.replace(next, files...) { // it has expired meanwhile
		return remove(f.path)
	}
	for _, merged := range files[1:] {
		k.discard(merged.path)
	}
	return nil
}

// copyKept adds the records of a closed file that out lacks. Damaged blocks are left out, so their records are
// missing afterwards.
func (k *keeper) copyKept(ctx context.Context, f *file, out *output) error {
	src, err := openSource(f.path)
	if err != nil {
		return err
	}
	defer src.Close()
	entries, _, err := k.directory(src, f.entries)
	if err != nil {
		return err
	}
	for _, e := range entries {
		for _, within := range (spans{e.Span}).Minus(out.covers) {
			var b *batch
			raw, err := k.records(src, e.recordsAt, src.size)
			if err == nil {
				b, err = k.sift(&k.reader, raw, e.Span, within)
			}
			if isDamage(err) {
				k.cfg.OnCorruption("archive", err)
				k.cfg.Logger.Warn("damaged block of the archive dropped", slog.String("file", f.path), slog.Uint64("tasks", e.count))
				break
			} else if err == nil {
				err = out.add(b, &k.codec)
			}
			if err = errors.Join(err, k.rest(ctx)); err != nil {
				return err
			}
		}
	}
	return nil
}

// finish closes an output, and gives it its name.
func (a *Archive) finish(out *output, path string, series fsm.Series, erased uint64) (*file, error) {
	if err := out.close(); err != nil {
		return nil, err
	}
	if err := os.Rename(out.f.Name(), path); err != nil {
		return nil, err
	}
	if err := datadir.SyncDir(a.cfg.Dir); err != nil { // it has its name all the same
		a.cfg.Logger.Warn("archive directory not synced", slog.Any("err", err))
	}
	return &file{path: path, series: series, summary: out.summary, size: out.size, erased: erased, verified: time.Now()}, nil
}

// replace puts next, which may be nil, in the place of some files. It does nothing and returns false if the first
// of them is no longer there.
func (a *Archive) replace(next *file, files ...*file) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := &a.series[files[0].series]
	if !slices.Contains(s.files, files[0]) {
		return false
	}
	for _, f := range files {
		if i := slices.Index(s.files, f); i >= 0 {
			s.files, a.bytes = slices.Delete(s.files, i, i+1), a.bytes-f.size
		}
	}
	if next != nil {
		a.insert(next)
	}
	return true
}
