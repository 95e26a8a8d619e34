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

// The events of a deleted task stay as an audit trail, and so that cursors keep their meaning. They lose the
// texts that came from the task: at once for readers, and in the background in memory and in the files.

const (
	eraseCheck = 5 * time.Second
	// eraseEvery is the least time between two passes over the ring, unless deletions pile up.
	eraseEvery = 10 * time.Minute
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
	bare := *e
	bare.Error, bare.Reason, bare.Detail = "", "", ""
	bare.Step = ""
	return &bare
}

// appendRedacted appends some records, and counts their events. Only those that redact changes are encoded again.
func appendRedacted(to, records []byte, redact func(*Event) *Event) (_ []byte, events int, err error) {
	var enc Encoder
	for len(records) > 0 {
		record, rest, ok := cutRecord(records)
		if !ok {
			return nil, 0, errRecord
		}
		one, dirty := records[:len(records)-len(rest)], false
		err := eachEvent(one, func(e *Event) {
			events++
			dirty = dirty || redact(e) != e
		})
		if err != nil {
			return nil, 0, err
		}
		if dirty {
			_ = eachEvent(one, func(e *Event) { // it has just been decoded
				if e.Sub == 1 {
					enc.Begin(e.Index, e.Term, e.Now)
				}
				*enc.Next() = *redact(e)
				enc.Add()
			})
			record, _ = enc.Record()
		}
		to, records = append(binary.AppendUvarint(to, uint64(len(record))), record...), rest
	}
	return to, events, nil
}

func eachEvent(records []byte, visit func(*Event)) error {
	d := Decoder{rest: records}
	for {
		e, err := d.Next()
		if e == nil {
			return err
		}
		visit(e)
	}
}

// keepErasing makes a pass after deletions, and after each start if there has ever been one.
func (r *Ring) keepErasing(ctx context.Context) {
	var done, tried uint64
	var triedAt time.Time
	for sleep.For(ctx, aligned.Next(eraseCheck)) == nil {
		count := r.cfg.Erased.Count()
		if count == done || time.Since(triedAt) < eraseEvery && count < tried+fsm.KeepErasures/8 {
			continue
		}
		tried, triedAt = count, time.Now()
		if err := r.erase(ctx); err == nil {
			done = count
		} else if ctx.Err() == nil {
			r.cfg.Logger.Warn("deleted tasks not erased from the event log", slog.Any("err", err))
		}
	}
}

func (r *Ring) erase(ctx context.Context) (failed error) {
	r.mu.Lock()
	if len(r.chunks[len(r.chunks)-1].data) > 0 { // chunks that are full do not change
		r.chunks = append(r.chunks, newChunk(r.last))
	}
	last := r.last
	r.mu.Unlock()
	if !r.disk.on() {
		return r.eraseChunks()
	}
	var segments []*segment
	err := r.disk.do(ctx, func() error {
		r.disk.write(true)
		r.mu.Lock()
		defer r.mu.Unlock()
		for len(r.chunks) > 1 && r.chunks[0].to <= r.disk.written {
			r.events, r.bytes = r.events-r.chunks[0].events, r.bytes-len(r.chunks[0].data)
			r.chunks = slices.Delete(r.chunks, 0, 1)
		}
		if segments = slices.Clone(r.disk.segments); r.disk.written < last {
			return errors.New("the newest events are not written yet")
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, g := range segments {
		began := time.Now()
		failed = errors.Join(failed, r.disk.do(ctx, func() error { return r.disk.erase(g) }))
		if err := sleep.For(ctx, 4*time.Since(began)); err != nil {
			return err
		}
	}
	return failed
}

// eraseChunks is a pass over a ring that has no files.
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
			r.chunks[i], r.bytes = &chunk{c.from, c.to, c.events, data}, r.bytes+len(data)-len(c.data)
		}
		r.mu.Unlock()
	}
	return nil
}

// erase rewrites a segment if it has texts of deleted tasks. It runs in the goroutine.
func (d *disk) erase(g *segment) error {
	r := d.r
	old, err := os.ReadFile(g.path)
	if err != nil {
		return r.unreadable(g, err)
	}
	size := min(int64(len(old)), g.size)
	next, contents, err := r.build(old[min(g.begin, size):size], g.from, g.to)
	if err != nil {
		return r.unreadable(g, err)
	}
	if slices.Equal(contents, old) {
		return nil
	}
	d.closeOut()
	r.mu.Lock()
	g.replacing = true
	r.mu.Unlock()
	err = format.ReplaceFile(g.path, contents)
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(d.segments, g); i >= 0 && err == nil {
		d.segments[i] = next
	}
	g.replacing = false
	return err
}
