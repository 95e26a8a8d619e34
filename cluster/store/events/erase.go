package events

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	format "github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// The events of a deleted task are retained as an audit trail, and so that cursors stay valid. Only
// the texts that came from the task are removed. Readers stop seeing them immediately, and a
// background pass erases them from memory and from the files.

const (
	erasePollInterval = 5 * time.Second
	// minEraseInterval is the minimum time between two passes over the ring, unless many deletions
	// accumulate.
	minEraseInterval = 10 * time.Minute
)

// redacted returns e, or a copy without its texts if its task was deleted.
func (r *Ring) redacted(e *Event) *Event {
	if !e.hasTaskTexts() || !r.cfg.Erased.Has(e.Task, e.Queue) {
		return e
	}
	return e.withoutTexts()
}

func (e *Event) hasTaskTexts() bool {
	return (e.Error != "" || e.Reason != "" || e.Detail != "" || e.Step != "") && e.Type != Trimmed
}

func (e *Event) withoutTexts() *Event {
	redacted := *e
	redacted.Error = ""
	redacted.Reason = ""
	redacted.Detail = ""
	redacted.Step = ""
	return &redacted
}

// appendRedacted appends records after passing their events through redact, and counts the events.
// It re-encodes only the records that redact changes.
func appendRedacted(to, records []byte, redact func(*Event) *Event) (_ []byte, events int, err error) {
	var enc Encoder
	for len(records) > 0 {
		record, rest, ok := cutRecord(records)
		if !ok {
			return nil, 0, errCorruptRecord
		}
		framed, dirty := records[:len(records)-len(rest)], false
		err := forEachEvent(framed, func(e *Event) {
			events++
			dirty = dirty || redact(e) != e
		})
		if err != nil {
			return nil, 0, err
		}
		if dirty {
			_ = forEachEvent(framed, func(e *Event) { // cannot fail: the record was just decoded
				if e.Sub == 1 {
					enc.Begin(e.Index, e.Term, e.Now)
				}
				*enc.Next() = *redact(e)
				enc.Add()
			})
			record, _ = enc.Record()
		}
		to = append(binary.AppendUvarint(to, uint64(len(record))), record...)
		records = rest
	}
	return to, events, nil
}

func forEachEvent(records []byte, visit func(*Event)) error {
	d := Decoder{rest: records}
	for {
		e, err := d.Next()
		if e == nil {
			return err
		}
		visit(e)
	}
}

// runEraser runs an erase pass after new deletions, and after startup if there has ever been a
// deletion.
func (r *Ring) runEraser(ctx context.Context) {
	var done, tried uint64
	var triedAt time.Time
	for sleep.For(ctx, aligned.Next(erasePollInterval)) == nil {
		count := r.cfg.Erased.Count()
		if count == done || (time.Since(triedAt) < minEraseInterval && count < tried+fsm.KeepErasures/8) {
			continue
		}
		tried, triedAt = count, time.Now()
		if err := r.erasePass(ctx); err == nil {
			done = count
		} else if ctx.Err() == nil {
			r.cfg.Logger.Warn("failed to erase deleted tasks from the event log", slog.Any("err", err))
		}
	}
}

func (r *Ring) erasePass(ctx context.Context) (errs error) {
	r.mu.Lock()
	if len(r.chunks[len(r.chunks)-1].data) > 0 { // start a new chunk, so that the earlier chunks no longer change
		r.chunks = append(r.chunks, newChunk(r.lastIndex))
	}
	last := r.lastIndex
	r.mu.Unlock()
	if !r.disk.isEnabled() {
		return r.eraseChunks()
	}
	var segments []*segment
	err := r.disk.runInWriter(ctx, func() error {
		r.disk.writePending(true)
		r.mu.Lock()
		defer r.mu.Unlock()
		for len(r.chunks) > 1 && r.chunks[0].to <= r.disk.writtenIndex {
			r.memoryEvents = r.memoryEvents - r.chunks[0].events
			r.memoryBytes = r.memoryBytes - len(r.chunks[0].data)
			r.chunks = slices.Delete(r.chunks, 0, 1)
		}
		segments = slices.Clone(r.disk.segments)
		if r.disk.writtenIndex < last {
			return errors.New("the newest events are not written yet")
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, seg := range segments {
		start := time.Now()
		errs = errors.Join(errs, r.disk.runInWriter(ctx, func() error { return r.disk.eraseSegment(seg) }))
		if err := sleep.For(ctx, 4*time.Since(start)); err != nil {
			return err
		}
	}
	return errs
}

// eraseChunks removes the texts of deleted tasks from the chunks in memory. It is used for a ring
// that has no files.
func (r *Ring) eraseChunks() error {
	r.mu.Lock()
	full := slices.Clone(r.chunks[:len(r.chunks)-1])
	r.mu.Unlock()
	for _, c := range full {
		data, _, err := appendRedacted(nil, c.data, r.redacted)
		if err != nil {
			return err
		}
		r.mu.Lock()
		if i := slices.Index(r.chunks, c); i >= 0 {
			r.chunks[i] = &chunk{c.from, c.to, c.events, data}
			r.memoryBytes = r.memoryBytes + len(data) - len(c.data)
		}
		r.mu.Unlock()
	}
	return nil
}

// eraseSegment rewrites a segment if it holds texts of deleted tasks. It must run in the writer
// goroutine.
func (d *diskWriter) eraseSegment(seg *segment) error {
	r := d.ring
	old, err := os.ReadFile(seg.path)
	if err != nil {
		return r.handleReadError(seg, err)
	}
	size := min(int64(len(old)), seg.size)
	next, contents, err := r.buildSegment(old[min(seg.firstBlockAt, size):size], seg.from, seg.to)
	if err != nil {
		return r.handleReadError(seg, err)
	}
	if slices.Equal(contents, old) {
		return nil
	}
	d.closeActiveFile()
	r.mu.Lock()
	seg.replacing = true
	r.mu.Unlock()
	err = format.ReplaceFile(seg.path, contents)
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(d.segments, seg); i >= 0 && err == nil {
		d.segments[i] = next
	}
	seg.replacing = false
	return err
}
