package archive

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	maxFileBytes = 64 << 20
	// The writer spends at most a twentieth of its time on compression, apart from bursts of up to
	// compressBurst. Beyond that it writes blocks uncompressed, and the maintainer compresses them
	// when the load has passed, unless they are a small part of their file.
	compressTimeDivisor = 20
	compressBurst       = 100 * time.Millisecond
)

// writer is the goroutine that turns batches into files, and keeps the files within their limits.
type writer struct {
	*Archive
	activeFiles [fsm.SeriesCount]*activeFile
	codec       segment.Codec
	tasks       taskReader
	spareBatch  *recordBatch // a written batch, whose buffers are reused
	// compressDebtUntil limits the share of time spent on compression. Each compression advances it
	// by compressTimeDivisor times its duration, and the writer skips compression while it is too
	// far in the future.
	compressDebtUntil time.Time
	measuredAt        time.Time
	retryAt           time.Time
	lastErr           error  // from the last failed disk operation
	loggedDrops       uint64 // the number of dropped records already logged
	savedLedger       []byte
}

// activeFile is a file that the writer is appending to.
type activeFile struct {
	file      *archiveFile
	out       *fileWriter
	startTime time.Time
}

// loadWithRetry loads the files, and retries until it succeeds or ctx is done. It calls onAttempt
// after each attempt, and reports whether the files are loaded.
func (w *writer) loadWithRetry(ctx context.Context, onAttempt func()) bool {
	for {
		w.runDiskOp(w.load)
		w.setBusy(time.Time{})
		onAttempt()
		if w.loaded { // no lock needed: only this goroutine sets loaded
			return true
		}
		if sleep.For(ctx, w.cfg.PollInterval) != nil {
			return false
		}
	}
}

func (w *writer) run(ctx context.Context) {
	tick := time.NewTimer(aligned.Next(w.cfg.PollInterval))
	defer tick.Stop()
	for {
		select {
		case <-w.wakeup:
			w.setBusy(time.Now())
			w.writeBatches(ctx)
			w.shrink()
		case <-tick.C:
			w.setBusy(time.Now())
			w.closeBatches(w.cfg.BatchAge)
			w.writeBatches(ctx)
			w.closeFiles(w.cfg.FileAge)
			w.reportDropped()
			w.shrink()
			w.probeDisk()
			w.saveLedger()
			tick.Reset(aligned.Next(w.cfg.PollInterval))
		case result := <-w.flushRequests:
			w.setBusy(time.Now())
			result <- w.flush(ctx)
		case <-ctx.Done():
			w.closeBatches(0)
			w.writeBatches(context.WithoutCancel(ctx))
			w.closeFiles(0)
			w.saveLedger()
			return
		}
		w.setBusy(time.Time{})
	}
}

// flush writes and syncs all batches.
func (w *writer) flush(ctx context.Context) error {
	w.closeBatches(0)
	written := w.writeBatches(ctx)
	synced := w.sync()
	switch {
	case ctx.Err() != nil:
		return errClosed
	case !written, !synced:
		return w.lastErr
	}
	return nil
}

// reportDropped logs how many records were dropped since its last report. Without this warning, a
// disk that is too slow but returns no errors would go unnoticed.
func (w *writer) reportDropped() {
	w.mu.Lock()
	dropped, failing := w.dropped, w.err != nil
	w.mu.Unlock()
	if dropped > w.loggedDrops && !failing {
		w.cfg.Logger.Warn("tasks not archived: the writer fell behind, and they are lost unless another master has them", slog.Uint64("count", dropped-w.loggedDrops))
		w.loggedDrops = dropped
	}
}

func (w *writer) setBusy(since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastProgressAt = since
}

// runDiskOp runs a disk operation and reports whether it succeeded. The operation's error, even if
// nil, becomes Stats.Err.
func (w *writer) runDiskOp(op func() error) bool {
	w.setBusy(time.Now())
	err := op()
	w.mu.Lock()
	prevErr := w.err
	w.lastProgressAt = time.Now()
	w.err = err
	w.mu.Unlock()
	switch {
	case err != nil && prevErr == nil:
		w.cfg.Logger.Error("failed to write archive", slog.String("dir", w.cfg.Dir), slog.Any("err", err))
	case err == nil && prevErr != nil:
		w.cfg.Logger.Info("archive writes have resumed")
	}
	if err != nil {
		w.retryAt = time.Now().Add(w.cfg.PollInterval)
		w.lastErr = err
	}
	return err == nil
}

func (w *writer) closeBatches(age time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.series {
		for _, b := range w.series[i].batches {
			b.closed = b.closed || time.Since(b.startTime) >= age || w.isEraseOverdue(b.erasureCount)
		}
	}
}

// writeBatches writes the closed batches, failed tasks first, and reports whether it wrote them
// all. After an error the remaining batches stay queued for a retry. Their task records are still
// read into memory, because references to the tasks would pin the state machine's files on a disk
// that may be full.
func (w *writer) writeBatches(ctx context.Context) (written bool) {
	mayWrite := true
	for _, seriesID := range seriesByPriority {
		for _, closed := range w.closedBatches(seriesID) {
			if ctx.Err() != nil {
				return false
			}
			for _, b := range w.readTasks(seriesID, closed) {
				mayWrite = mayWrite && !time.Now().Before(w.retryAt)
				if mayWrite {
					w.shrink()
					mayWrite = w.runDiskOp(func() error { return w.write(seriesID, b) })
				}
			}
		}
	}
	return mayWrite
}

func (w *writer) closedBatches(seriesID fsm.Series) []*recordBatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.series[seriesID].batches), func(b *recordBatch) bool { return !b.closed })
}

func (w *writer) write(seriesID fsm.Series, b *recordBatch) (err error) {
	records := b
	if seriesID == fsm.SeriesValues {
		records, err = readValues(b.values)
	}
	if err != nil {
		w.dropUnreadable(b, err)
		return nil
	}
	g := w.activeFiles[seriesID]
	if g == nil {
		path := w.newPath(seriesID, b.From)
		out, err := w.createFile(path, b.From)
		if err != nil {
			return err
		}
		g = &activeFile{&archiveFile{path: path, series: seriesID, growing: true, erasureCount: b.erasureCount, verifiedAt: time.Now()}, out, time.Now()}
		w.activeFiles[seriesID] = g
	}
	start, codec := time.Now(), &w.codec
	if w.compressDebtUntil.Sub(start) > compressBurst*compressTimeDivisor {
		codec = nil
	}
	if err := g.out.add(records, codec); err != nil {
		w.abandonFile(seriesID)
		return err
	}
	if codec != nil {
		if w.compressDebtUntil.Before(start) {
			w.compressDebtUntil = start
		}
		w.compressDebtUntil = w.compressDebtUntil.Add(min(time.Since(start), compressBurst) * compressTimeDivisor)
	}
	if w.moveBatchToFile(g, b, codec == nil) {
		return w.closeFile(seriesID)
	}
	return nil
}

// moveBatchToFile atomically moves a written batch's records from the backlog to their file, and reports
// whether the file is full.
func (w *writer) moveBatchToFile(g *activeFile, b *recordBatch, raw bool) (full bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f, s := g.file, &w.series[g.file.series]
	f.fileSummary, f.entries = g.out.fileSummary, g.out.entries
	w.insertFile(f)
	w.diskBytes, f.size = w.diskBytes+g.out.size-f.size, g.out.size
	w.removeFirstBatch(s, b)
	if raw {
		w.lastRawWriteAt = time.Now()
	}
	return f.size >= w.targetFileBytes()
}

// removeFirstBatch removes b, the first batch of a series, from the backlog. The caller must hold
// mu.
func (w *writer) removeFirstBatch(s *seriesState, b *recordBatch) {
	s.batches = slices.Delete(s.batches, 0, 1)
	w.backlogBytes -= b.backlogBytes
	w.valueBacklogBytes -= b.valueBytes
	if !b.shared && b.values == nil && cap(b.raw) <= 2*maxBatchBytes {
		w.spareBatch = b
	}
}

// targetFileBytes returns the size at which a file is closed. The caller must hold mu.
func (a *Archive) targetFileBytes() int64 { return min(maxFileBytes, a.limitBytes/8) }

// abandonFile stops writing to a series' active file after an error. The maintainer salvages the
// readable blocks.
func (w *writer) abandonFile(seriesID fsm.Series) {
	g := w.activeFiles[seriesID]
	w.activeFiles[seriesID] = nil
	if len(g.out.entries) == 0 {
		g.out.discard()
		return
	}
	_ = g.out.f.Close() // the caller reports the original error
	w.mu.Lock()
	defer w.mu.Unlock()
	g.file.growing, g.file.corrupt = false, true
}

func (w *writer) closeFile(seriesID fsm.Series) error {
	g := w.activeFiles[seriesID]
	if err := g.out.close(); err != nil {
		w.abandonFile(seriesID)
		return err
	}
	w.activeFiles[seriesID] = nil
	w.mu.Lock()
	defer w.mu.Unlock()
	w.diskBytes += g.out.size - g.file.size
	g.file.size = g.out.size
	g.file.entries = nil
	g.file.growing = false
	return nil
}

func (w *writer) closeFiles(age time.Duration) {
	for seriesID := range fsm.SeriesCount {
		if g := w.activeFiles[seriesID]; g != nil && (time.Since(g.startTime) >= age || w.needsEarlyClose(g)) {
			w.runDiskOp(func() error { return w.closeFile(seriesID) })
		}
	}
}

// needsEarlyClose reports whether a file must be closed early, so that the maintainer can remove
// deleted tasks from it.
func (w *writer) needsEarlyClose(g *activeFile) bool {
	affected, _ := w.mayHaveNewErasures(g.file)
	w.mu.Lock()
	defer w.mu.Unlock()
	return affected && (w.isEraseOverdue(g.file.erasureCount) || time.Since(g.startTime) >= w.cfg.RewriteInterval)
}

// probeDisk writes a test file while the writer is in an error state. Without it, the error would
// persist when there is nothing left to write.
func (w *writer) probeDisk() {
	if w.err == nil || time.Now().Before(w.retryAt) { // only this goroutine sets err
		return
	}
	w.runDiskOp(func() error {
		path := w.newPath(fsm.SeriesFailed, 0) + unfinishedSuffix // no record has the number 0
		if err := removeIfExists(path); err != nil {
			return err
		}
		out, err := w.createFile(path, 0)
		if err != nil {
			return err
		}
		defer out.discard()
		return out.sync()
	})
}

// sync makes the open files durable, and reports whether that has succeeded.
func (w *writer) sync() (synced bool) {
	synced = true
	for seriesID := range fsm.SeriesCount {
		if g := w.activeFiles[seriesID]; g != nil && g.out.syncedSize < g.out.size && !w.runDiskOp(g.out.sync) {
			w.abandonFile(seriesID)
			synced = false
		}
	}
	return synced
}
