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
	// sleepToWorkRatio is the ratio of the maintainer's sleeping time to its working time.
	sleepToWorkRatio = 4
	// retryIntervals is how long the maintainer waits before it retries a file, in units of
	// Config.PollInterval.
	retryIntervals = 12
)

// maintainer is the goroutine that verifies, rewrites and merges closed files.
type maintainer struct {
	*Archive
	blockReader
	workingSince time.Time // when the maintainer last woke up
}

func (a *Archive) runMaintenance(ctx context.Context) {
	m := maintainer{Archive: a}
	for sleep.For(ctx, aligned.Next(a.cfg.PollInterval)) == nil {
		if !a.isStateCurrent() {
			continue
		}
		m.workingSince = time.Now()
		for seriesID := range fsm.SeriesCount {
			m.retryUnopened(seriesID)
		}
		m.markUnaffectedFiles()
		for _, f := range m.filesNeedingWork() {
			m.postponeOnError(ctx, f, m.maintainFile(ctx, f))
			if ctx.Err() != nil {
				return
			}
		}
		if pair := m.findMergeablePair(); pair != nil {
			m.postponeOnError(ctx, pair[0], m.rewrite(ctx, pair...))
		}
	}
}

// findMergeablePair returns two adjacent files that should be merged, or nil. Deletions and
// restarts close files early, which leaves small files. Such files are merged if they would expire
// within the same FileAge period. So are the overlapping files that a crash during a merge leaves.
func (m *maintainer) findMergeablePair() []*archiveFile {
	m.mu.Lock()
	defer m.mu.Unlock()
	ready := func(f *archiveFile) bool { return !f.growing && !f.corrupt && !time.Now().Before(f.retryAt) }
	period := func(f *archiveFile) uint64 { return f.finished.max / uint64(m.cfg.FileAge) }
	for seriesID := range m.series {
		files := m.series[seriesID].files
		for i := 1; i < len(files); i++ {
			f, g := files[i-1], files[i]
			small := f.size+g.size <= m.targetFileBytes() && (f.count == 0 || period(g) <= period(f))
			if ((small && g.covers.Has(f.covers.Last()+1)) || f.covers.Last() == g.covers.Last()) && ready(f) && ready(g) {
				return []*archiveFile{f, g}
			}
		}
	}
	return nil
}

// postponeOnError delays further work on a file if err is not nil, so that the file does not block
// the others. If the error concerns the file itself, it also marks the file as unreadable.
func (m *maintainer) postponeOnError(ctx context.Context, f *archiveFile, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	m.cfg.Logger.Warn("failed to rewrite archive file", slog.String("file", f.path), slog.Any("err", err))
	m.mu.Lock()
	defer m.mu.Unlock()
	f.retryAt = time.Now().Add(retryIntervals * m.cfg.PollInterval)
	pathErr, ok := errors.AsType[*fs.PathError](err)
	f.unreadable = ok && pathErr.Path == f.path
	f.corrupt = f.corrupt || f.unreadable
}

// markUnaffectedFiles marks a closed file as up to date with the latest deletions if none of them
// can affect its records. The file then need not be read.
func (m *maintainer) markUnaffectedFiles() {
	var behind []*archiveFile
	m.mu.Lock()
	for i := range m.series {
		for _, f := range m.series[i].files {
			if !f.growing && f.erasureCount < m.state.Erased {
				behind = append(behind, f)
			}
		}
	}
	m.mu.Unlock()
	for _, f := range behind {
		if affected, seen := m.mayHaveNewErasures(f); !affected {
			m.mu.Lock()
			f.erasureCount = seen
			m.mu.Unlock()
		}
	}
}

// throttle sleeps in proportion to the time that the maintainer has worked. See sleepToWorkRatio.
func (m *maintainer) throttle(ctx context.Context) error {
	if worked := time.Since(m.workingSince); worked > 5*time.Millisecond {
		_ = sleep.For(ctx, sleepToWorkRatio*min(worked, time.Second))
		m.workingSince = time.Now()
	}
	return ctx.Err()
}

// mustRewrite reports whether a file's metadata alone shows that it needs a rewrite. The caller
// must hold mu.
func (m *maintainer) mustRewrite(f *archiveFile) bool {
	loadHasPassed := time.Since(m.lastRawWriteAt) > m.cfg.BatchAge
	// A rewrite copies every block, which is too expensive for the sake of a few uncompressed ones.
	isWorthCompressing := f.rawBlocks > 0 && int64(f.rawBlocks)*maxBatchBytes >= f.size/4
	return f.corrupt || (isWorthCompressing && loadHasPassed) || (f.count > 0 && f.finished.min+uint64(m.cfg.VerifyInterval) < m.expiryCutoff())
}

// filesNeedingWork returns all files that need urgent maintenance, followed by at most one file
// whose maintenance can wait.
func (m *maintainer) filesNeedingWork() (urgent []*archiveFile) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var other []*archiveFile
	for i := range m.series {
		for _, f := range m.series[i].files {
			switch {
			case f.growing, time.Now().Before(f.retryAt):
			case f.corrupt, m.isEraseOverdue(f.erasureCount), f.erasureCount < m.state.Erased && time.Since(f.rewrittenAt) >= m.cfg.RewriteInterval:
				urgent = append(urgent, f)
			case m.mustRewrite(f), time.Since(f.verifiedAt) >= m.cfg.VerifyInterval:
				other = []*archiveFile{f}
			}
		}
	}
	m.trimErasedSet()
	return append(urgent, other...)
}

// maintainFile checks a file, and rewrites it if it is corrupt or has deleted records, long-expired
// records or many uncompressed blocks.
func (m *maintainer) maintainFile(ctx context.Context, f *archiveFile) error {
	m.mu.Lock()
	before, erasureCount, rewrite := *f, m.erased.total, m.mustRewrite(f)
	replaced := f.unreadable && len(f.covers.Intersect(m.absentSpans(f.series))) == 0
	m.mu.Unlock()
	if replaced {
		m.replaceFiles(nil, f)
		return removeIfExists(f.path)
	}
	src, err := openHandle(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		m.replaceFiles(nil, f)
		return nil
	} else if err != nil {
		return err
	}
	defer src.Close()
	entries, salvaged, err := m.readDirectory(src, before.entries)
	if err != nil {
		return err
	}
	rewrite = rewrite || salvaged
	verify := time.Since(before.verifiedAt) >= m.cfg.VerifyInterval
	for i := 0; i < len(entries) && !rewrite; i++ {
		if rewrite, err = m.inspectBlock(src, f.series, &entries[i], verify); isCorruption(err) {
			m.markCorrupt(f, err)
			rewrite = true
		} else if err = errors.Join(err, m.throttle(ctx)); err != nil {
			return err
		}
	}
	if rewrite {
		_ = src.Close() // Windows does not replace or remove an open file
		return m.rewrite(ctx, f)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	f.erasureCount = erasureCount
	if verify {
		f.verifiedAt = time.Now()
	}
	return nil
}

// inspectBlock reports whether a block has a deleted record. If verify is set, it always checks the
// block's checksum, and also reports a record whose own retention period (ArchiveLimit) has passed.
func (m *maintainer) inspectBlock(src fileHandle, series fsm.Series, e *blockInfo, verify bool) (obsolete bool, err error) {
	filter, err := m.readFilter(src, e)
	if err != nil {
		return false, err
	}
	m.mu.Lock()
	touched := m.erased.mayAffectBlock(series, e, filter)
	expiry := m.currentExpiry()
	m.mu.Unlock()
	touched = touched || (verify && filter.mayContain([]uint64{archiveLimitKey}))
	if !touched && verify {
		return false, m.block.Read(src, e.recordsAt, src.size)
	} else if !touched {
		return false, nil
	}
	raw, err := m.readRecords(src, e.recordsAt, src.size)
	if err == nil {
		err = m.forEachInBlock(raw, func(r Record) { obsolete = obsolete || m.isErased(r) || expiry.isPastOwnLimit(r.Task) })
	}
	return obsolete, err
}

// filterRecords decodes a block's records from raw. The covers argument is the block's range of
// record numbers. It returns a batch with the records that are in the range given by within, and
// are neither expired nor deleted.
func (a *Archive) filterRecords(x *blockReader, raw []byte, covers, within Span) (*recordBatch, error) {
	a.mu.Lock()
	expiry := a.currentExpiry()
	a.mu.Unlock()
	b := newBatch(Span{From: max(within.From, covers.From), To: min(within.To, covers.To)})
	b.raw = make([]byte, 0, len(raw))
	err := forEachRecord(&x.tasks, raw, covers.From, 0, math.MaxUint64, func(r Record) {
		if b.From <= r.Number && r.Number <= b.To && !expiry.isExpired(r.Task) && !a.isErased(r) {
			b.add(&x.packer, r)
		}
	})
	return b, err
}

// rewrite replaces one or more adjacent files by a single file, which takes the name of the first.
func (m *maintainer) rewrite(ctx context.Context, files ...*archiveFile) error {
	m.mu.Lock()
	f, erasureCount := files[0], m.erased.total
	m.mu.Unlock()
	out, err := m.createFile(f.path+unfinishedSuffix, 0)
	if err != nil {
		return err
	}
	defer out.discard()
	for _, from := range files {
		if err := m.copyLiveRecords(ctx, from, out); err != nil {
			return err
		}
	}
	if len(out.entries) == 0 {
		m.replaceFiles(nil, f)
		return removeIfExists(f.path)
	}
	next, err := m.commitFile(out, f.path, f.series, erasureCount)
	if err != nil {
		return err
	}
	next.rewrittenAt = time.Now()
	if !m.replaceFiles(next, files...) { // the file was removed during the rewrite
		return removeIfExists(f.path)
	}
	for _, merged := range files[1:] {
		m.removeFile(merged.path)
	}
	return nil
}

// copyLiveRecords copies the live records of a closed file that out does not cover yet. It skips
// corrupt blocks, whose records then count as missing.
func (m *maintainer) copyLiveRecords(ctx context.Context, f *archiveFile, out *fileWriter) error {
	src, err := openHandle(f.path)
	if err != nil {
		return err
	}
	defer src.Close()
	entries, _, err := m.readDirectory(src, f.entries)
	if err != nil {
		return err
	}
	for _, e := range entries {
		for _, within := range (spans{e.Span}).Minus(out.covers) {
			var b *recordBatch
			raw, err := m.readRecords(src, e.recordsAt, src.size)
			if err == nil {
				b, err = m.filterRecords(&m.blockReader, raw, e.Span, within)
			}
			if isCorruption(err) {
				m.cfg.OnCorruption("archive", err)
				m.cfg.Logger.Warn("dropped corrupt archive block", slog.String("file", f.path), slog.Uint64("tasks", e.count))
				break
			} else if err == nil {
				err = out.add(b, &m.codec)
			}
			if err = errors.Join(err, m.throttle(ctx)); err != nil {
				return err
			}
		}
	}
	return nil
}

// commitFile closes a temporary file, renames it to path, and returns its in-memory state.
func (a *Archive) commitFile(out *fileWriter, path string, series fsm.Series, erasureCount uint64) (*archiveFile, error) {
	if err := out.close(); err != nil {
		return nil, err
	}
	if err := os.Rename(out.f.Name(), path); err != nil {
		return nil, err
	}
	if err := datadir.SyncDir(a.cfg.Dir); err != nil { // the rename has succeeded anyway
		a.cfg.Logger.Warn("failed to sync archive directory", slog.Any("err", err))
	}
	return &archiveFile{path: path, series: series, fileSummary: out.fileSummary, size: out.size, erasureCount: erasureCount, verifiedAt: time.Now()}, nil
}

// replaceFiles replaces files by next, which may be nil, in their series. It does nothing and
// returns false if the first file has already been removed.
func (a *Archive) replaceFiles(next *archiveFile, files ...*archiveFile) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := &a.series[files[0].series]
	if !slices.Contains(s.files, files[0]) {
		return false
	}
	for _, f := range files {
		if i := slices.Index(s.files, f); i >= 0 {
			s.files = slices.Delete(s.files, i, i+1)
			a.diskBytes -= f.size
		}
	}
	if next != nil {
		a.insertFile(next)
	}
	return true
}
