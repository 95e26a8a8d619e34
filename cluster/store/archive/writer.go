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
	// The writer spends at most a twentieth of its time on compression, after a burst. Beyond that it writes
	// blocks as they are, and they are compressed when the load has passed.
	compressShare = 20
	compressBurst = 100 * time.Millisecond
)

// writer is the goroutine that turns batches into files, and keeps the files within their limits.
type writer struct {
	*Archive
	open        [fsm.SeriesCount]*growing
	codec       segment.Codec
	tasks       taskReader
	spare       *batch    // written, for its memory
	compressAt  time.Time // from when the writer is within its share again
	measuredAt  time.Time
	retryAt     time.Time
	lastErr     error  // of the last step that has failed
	reported    uint64 // dropped records that have been logged
	savedLedger []byte
}

// growing is a file with its output.
type growing struct {
	file  *file
	out   *output
	began time.Time
}

// start loads the files, again and again until that succeeds or ctx ends.
func (w *writer) start(ctx context.Context, tried func()) bool {
	for {
		w.step(w.load)
		w.setBusy(time.Time{})
		tried()
		if w.loaded { // only this goroutine sets it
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
		case <-w.bell:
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
			w.probe()
			w.saveLedger()
			tick.Reset(aligned.Next(w.cfg.PollInterval))
		case result := <-w.flushes:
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

// reportDropped logs the records that were dropped since its last call. A disk that is too slow reports no error.
func (w *writer) reportDropped() {
	w.mu.Lock()
	dropped, failing := w.dropped, w.err != nil
	w.mu.Unlock()
	if dropped > w.reported && !failing {
		w.cfg.Logger.Warn("tasks not archived: the writer fell behind, and they are lost unless another master has them", slog.Uint64("count", dropped-w.reported))
		w.reported = dropped
	}
}

func (w *writer) setBusy(since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.busyAt = since
}

// step uses the disk, and reports whether that succeeded. The outcome is the archive's Err.
func (w *writer) step(do func() error) bool {
	w.setBusy(time.Now())
	err := do()
	w.mu.Lock()
	was := w.err
	w.busyAt = time.Now()
	w.err = err
	w.mu.Unlock()
	switch {
	case err != nil && was == nil:
		w.cfg.Logger.Error("archive not written", slog.String("dir", w.cfg.Dir), slog.Any("err", err))
	case err == nil && was != nil:
		w.cfg.Logger.Info("archive is written again")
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
			b.closed = b.closed || time.Since(b.began) >= age || w.overdue(b.erased)
		}
	}
}

// writeBatches writes the batches that are closed now, failures first, and reports whether it has written them all. After
// an error they stay, for another try. Their tasks are read even then, or they would keep the table's files on a disk that
// may be full.
func (w *writer) writeBatches(ctx context.Context) (written bool) {
	mayWrite := true
	for _, which := range byWorth {
		for _, closed := range w.closedBatches(which) {
			if ctx.Err() != nil {
				return false
			}
			for _, b := range w.readTasks(which, closed) {
				mayWrite = mayWrite && !time.Now().Before(w.retryAt)
				if mayWrite {
					w.shrink()
					mayWrite = w.step(func() error { return w.write(which, b) })
				}
			}
		}
	}
	return mayWrite
}

func (w *writer) closedBatches(which fsm.Series) []*batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.series[which].batches), func(b *batch) bool { return !b.closed })
}

func (w *writer) write(which fsm.Series, b *batch) (err error) {
	records := b
	if which == fsm.SeriesValues {
		records, err = readValues(b.values)
	}
	if err != nil {
		w.dropUnreadable(b, err)
		return nil
	}
	g := w.open[which]
	if g == nil {
		path := w.newPath(which, b.From)
		out, err := w.create(path, b.From)
		if err != nil {
			return err
		}
		g = &growing{&file{path: path, series: which, growing: true, erased: b.erased, verified: time.Now()}, out, time.Now()}
		w.open[which] = g
	}
	began, codec := time.Now(), &w.codec
	if w.compressAt.Sub(began) > compressBurst*compressShare {
		codec = nil
	}
	if err := g.out.add(records, codec); err != nil {
		w.abandon(which)
		return err
	}
	if codec != nil {
		if w.compressAt.Before(began) {
			w.compressAt = began
		}
		w.compressAt = w.compressAt.Add(min(time.Since(began), compressBurst) * compressShare)
	}
	if w.publish(g, b, codec == nil) {
		return w.closeFile(which)
	}
	return nil
}

// publish moves a batch's records to their file in one step, and reports whether the file is full.
func (w *writer) publish(g *growing, b *batch, raw bool) (full bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f, s := g.file, &w.series[g.file.series]
	f.summary, f.entries = g.out.summary, g.out.entries
	w.insert(f)
	w.bytes, f.size = w.bytes+g.out.size-f.size, g.out.size
	w.removeFirst(s, b)
	if raw {
		w.rawAt = time.Now()
	}
	return f.size >= w.fileBytes()
}

// removeFirst takes b, the first batch of a series, out of the backlog. With mu held.
func (w *writer) removeFirst(s *series, b *batch) {
	s.batches = slices.Delete(s.batches, 0, 1)
	w.backlog -= b.backlog
	w.valueBacklog -= b.valueBytes
	if !b.shared && b.values == nil && cap(b.raw) <= 2*batchBytes {
		w.spare = b
	}
}

// fileBytes is the size at which a file is closed. With mu held.
func (a *Archive) fileBytes() int64 { return min(maxFileBytes, a.limit/8) }

// abandon stops writing to a file after an error. The keeper saves what is readable.
func (w *writer) abandon(which fsm.Series) {
	g := w.open[which]
	w.open[which] = nil
	if len(g.out.entries) == 0 {
		g.out.discard()
		return
	}
	_ = g.out.f.Close() // the first error is reported
	w.mu.Lock()
	defer w.mu.Unlock()
	g.file.growing, g.file.damaged = false, true
}

func (w *writer) closeFile(which fsm.Series) error {
	g := w.open[which]
	if err := g.out.close(); err != nil {
		w.abandon(which)
		return err
	}
	w.open[which] = nil
	w.mu.Lock()
	defer w.mu.Unlock()
	w.bytes += g.out.size - g.file.size
	g.file.size, g.file.entries, g.file.growing = g.out.size, nil, false
	return nil
}

func (w *writer) closeFiles(age time.Duration) {
	for which := range fsm.SeriesCount {
		if g := w.open[which]; g != nil && (time.Since(g.began) >= age || w.awaitsRewrite(g)) {
			w.step(func() error { return w.closeFile(which) })
		}
	}
}

// awaitsRewrite reports whether a file must be closed early, so that the keeper can take deleted tasks out of it.
func (w *writer) awaitsRewrite(g *growing) bool {
	touched, _ := w.touched(g.file)
	w.mu.Lock()
	defer w.mu.Unlock()
	return touched && (w.overdue(g.file.erased) || time.Since(g.began) >= w.cfg.RewriteInterval)
}

// probe tries the disk after an error that has left nothing to write. The error would stay otherwise.
func (w *writer) probe() {
	if w.err == nil || time.Now().Before(w.retryAt) { // only this goroutine sets err
		return
	}
	w.step(func() error {
		path := w.newPath(fsm.SeriesFailed, 0) + unfinished // no record has the number 0
		if err := remove(path); err != nil {
			return err
		}
		out, err := w.create(path, 0)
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
	for which := range fsm.SeriesCount {
		if g := w.open[which]; g != nil && g.out.synced < g.out.size && !w.step(g.out.sync) {
			w.abandon(which)
			synced = false
		}
	}
	return synced
}
