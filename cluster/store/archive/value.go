package archive

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/taskraft/taskraft/fsm"
)

// A large value (a blob) is archived in parts. Each part is stored as one record for each task that
// owns the value.
//
// The record copies that task's ID, queue, finish time and ArchiveLimit, so it is found, deleted
// and expired together with the task. Its task state is zero, its unique key names the part, and
// its payload is the part's bytes.
//
// All records of a part have the same record number, and a block stores the part's bytes only once.

// ValueQuery selects the part of a task's blob that starts at offset, a multiple of
// fsm.ValuePartBytes. The part's bytes are the payload of the resulting record.
func ValueQuery(task uint64, ref string, offset int) Query {
	return Query{Low: task, High: task, UniqueKey: partKey(ref, offset), Limit: 1, searchesValues: true}
}

// ReadValue returns a task's blob, whose size is given, or nil if any part of it is not in the
// archive.
func (a *Archive) ReadValue(ctx context.Context, task uint64, ref string, size int) (data []byte, _ error) {
	for offset := 0; offset < size; offset += fsm.ValuePartBytes {
		found, err := a.Search(ctx, ValueQuery(task, ref, offset))
		if err != nil || len(found.Records) == 0 {
			return nil, err
		}
		data = append(data, found.Records[0].Payload...)
	}
	return data, nil
}

func partKey(ref string, offset int) string { return fmt.Sprint(ref, "@", offset) }

func isLargeValueRecord(t *fsm.Task) bool { return t.State == 0 }

func seriesForRecord(t *fsm.Task) fsm.Series {
	if isLargeValueRecord(t) {
		return fsm.SeriesValues
	}
	return fsm.SeriesOf(t)
}

// forEachOwnerRecord builds the records for p, a part of a large value: one for each task that owns
// the value. It calls visit with each record, which is valid only during that call.
func forEachOwnerRecord(p *fsm.ValuePart, data []byte, visit func(Record)) {
	t := &fsm.Task{
		Options: new(fsm.Options), Attempt: new(fsm.Attempt), ResultFields: new(fsm.ResultFields), Payload: data,
		Extras: &fsm.TaskExtras{RareExtras: &fsm.RareExtras{UniqueKey: partKey(p.Owners[0].Blob, p.Offset)}},
	}
	for _, o := range p.Owners {
		// Allocate new options instead of modifying them, because fsm.Packer caches their encoding
		// by address.
		if t.Queue != o.Queue || t.ArchiveLimit != o.ArchiveLimit {
			t.Options = &fsm.Options{Queue: o.Queue, ArchiveLimit: o.ArchiveLimit}
		}
		t.ID = o.Task
		t.FinishedAt = o.FinishedAt
		visit(Record{Task: t, Number: p.Number})
	}
}

// addValue adds a part of a large value to a batch without reading its bytes. The caller must hold
// mu.
func (a *Archive) addValue(p fsm.ValuePart) {
	s := &a.series[fsm.SeriesValues]
	switch {
	case s.foundAtStartup.Has(p.Number):
		return
	case !a.loaded, !a.canQueueValues():
		a.dropped++
		return
	}
	b := a.batchFor(s, p.Number)
	b.To = p.Number
	b.values = append(b.values, p)
	b.valueBytes += int64(p.Size)
	a.valueBacklogBytes += int64(p.Size)
	forEachOwnerRecord(&p, nil, func(r Record) { b.blockInfo.add(r.Task) })
	if b.valueBytes >= maxBatchBytes {
		a.closeBatch(b)
	}
}

// readValues reads consecutively numbered parts of large values, and returns a batch with their
// records.
func readValues(parts []fsm.ValuePart) (*recordBatch, error) {
	b := newBatch(Span{From: parts[0].Number})
	var p recordPacker
	for i := range parts {
		data, err := parts[i].Read()
		if err != nil {
			return nil, fmt.Errorf("read a large value: %w", err)
		}
		forEachOwnerRecord(&parts[i], data, func(r Record) { b.add(&p, r) })
	}
	return b, nil
}

// dropUnreadable drops b, the oldest unwritten batch of large values, after a read error. The
// values are later fetched from another master.
func (w *writer) dropUnreadable(b *recordBatch, err error) {
	w.cfg.Logger.Warn("large values not archived: they are lost unless another master has them", slog.Any("err", err))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.removeFirstBatch(&w.series[fsm.SeriesValues], b)
}
