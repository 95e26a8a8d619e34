package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// An index cache ends with the ids of the tasks that it covers, so that the loader can read them in
// step with the snapshot's list of task locations. Each id has an outline (see taskFormat.Outline):
// the task's options if it is a delayed task that can become ready without being read, and
// otherwise nil.
//
// The ids are stored as runs of consecutive ids with the same outline. A run consists of its
// length, its distance from the previous run, and a number that stands for its outline. The first
// use of a number is followed by the options themselves. A length of 0 terminates the list.

// cachedRunWriter writes the runs of task ids at the end of an index cache.
type cachedRunWriter struct {
	e *index.Encoder
	// numberByOptions maps the task options that have been written to the numbers that stand for
	// them. The number of nil is 0.
	numberByOptions map[any]int

	first, length uint64 // the current run, which has not been written yet
	runOptions    any
	written       uint64 // the id after the last written run
}

// add adds an id, which must be greater than all earlier ids.
func (w *cachedRunWriter) add(id uint64, outline any) {
	if id != w.first+w.length || outline != w.runOptions {
		w.flush()
		w.first = id
		w.runOptions = outline
	}
	w.length++
}

func (w *cachedRunWriter) flush() {
	if w.length == 0 {
		return
	}
	w.e.Uvarint(w.length)
	w.e.Uvarint(w.first - w.written)
	if number, known := w.numberByOptions[w.runOptions]; known {
		w.e.Len(number)
	} else {
		w.e.Len(len(w.numberByOptions))
		w.e.Text(string(w.runOptions.(*Options).AppendPacked(nil)))
		w.numberByOptions[w.runOptions] = len(w.numberByOptions)
	}
	w.written = w.first + w.length
	w.length = 0
}

func (w *cachedRunWriter) finish() {
	w.flush()
	w.e.Uvarint(0)
}

// cachedRunReader reads the runs that a cachedRunWriter has written.
type cachedRunReader struct {
	d               *index.Decoder
	optionsByNumber []any // the task options read so far; element 0 is nil

	next, remaining uint64 // the next id of the current run, and how many remain; remaining is 0 after the last run
	runOptions      any
}

func newCachedRunReader(d *index.Decoder) *cachedRunReader {
	r := &cachedRunReader{d: d, optionsByNumber: []any{nil}}
	r.readRun()
	return r
}

func (r *cachedRunReader) readRun() {
	r.remaining = r.d.Uvarint()
	if r.remaining == 0 {
		return
	}
	r.next += r.d.Uvarint()
	number := r.d.Uvarint()
	if number >= uint64(len(r.optionsByNumber)) {
		number = uint64(len(r.optionsByNumber))
		r.optionsByNumber = append(r.optionsByNumber, record.UnpackOptions([]byte(r.d.Text())))
	}
	r.runOptions = r.optionsByNumber[number]
	if r.d.Err() != nil {
		r.remaining = 0
	}
}

// consumeIfCached implements packed.LoadOptions.Cached. It must be called with ascending ids.
func (r *cachedRunReader) consumeIfCached(id uint64) (outline any, ok bool) {
	if r.remaining == 0 || id != r.next {
		return nil, false
	}
	outline = r.runOptions
	r.next++
	r.remaining--
	if r.remaining == 0 {
		r.readRun()
	}
	return outline, true
}
