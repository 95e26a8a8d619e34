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

// cachedIDRangeWriter writes the runs of task ids at the end of an index cache.
type cachedIDRangeWriter struct {
	e *index.Encoder
	// numberByOptions maps the task options that have been written to the numbers that stand for
	// them. The number of nil is 0.
	numberByOptions map[any]int

	firstID, length  uint64 // the current run, which has not been written yet
	rangeOptions     any
	previousRangeEnd uint64 // the id after the last written run
}

// add adds an id, which must be greater than all earlier ids.
func (w *cachedIDRangeWriter) add(id uint64, options any) {
	if id != w.firstID+w.length || options != w.rangeOptions {
		w.flushRange()
		w.firstID = id
		w.rangeOptions = options
	}
	w.length++
}

func (w *cachedIDRangeWriter) flushRange() {
	if w.length == 0 {
		return
	}
	w.e.Uvarint(w.length)
	w.e.Uvarint(w.firstID - w.previousRangeEnd)
	if number, known := w.numberByOptions[w.rangeOptions]; known {
		w.e.Len(number)
	} else {
		w.e.Len(len(w.numberByOptions))
		w.e.Text(string(w.rangeOptions.(*Options).AppendPacked(nil)))
		w.numberByOptions[w.rangeOptions] = len(w.numberByOptions)
	}
	w.previousRangeEnd = w.firstID + w.length
	w.length = 0
}

func (w *cachedIDRangeWriter) finish() {
	w.flushRange()
	w.e.Uvarint(0)
}

// cachedIDRangeReader reads the runs that a cachedIDRangeWriter has written.
type cachedIDRangeReader struct {
	d               *index.Decoder
	optionsByNumber []any // the task options read so far; element 0 is nil

	nextID, remainingIDs uint64 // the next id of the current run, and how many remain; remaining is 0 after the last run
	rangeOptions         any
}

func newCachedIDRangeReader(d *index.Decoder) *cachedIDRangeReader {
	r := &cachedIDRangeReader{d: d, optionsByNumber: []any{nil}}
	r.readRange()
	return r
}

func (r *cachedIDRangeReader) readRange() {
	r.remainingIDs = r.d.Uvarint()
	if r.remainingIDs == 0 {
		return
	}
	r.nextID += r.d.Uvarint()
	number := r.d.Uvarint()
	if number >= uint64(len(r.optionsByNumber)) {
		number = uint64(len(r.optionsByNumber))
		r.optionsByNumber = append(r.optionsByNumber, record.UnpackOptions([]byte(r.d.Text())))
	}
	r.rangeOptions = r.optionsByNumber[number]
	if r.d.Err() != nil {
		r.remainingIDs = 0
	}
}

// consumeIfCached implements packed.LoadOptions.Cached. It must be called with ascending ids.
func (r *cachedIDRangeReader) consumeIfCached(id uint64) (options any, ok bool) {
	if r.remainingIDs == 0 || id != r.nextID {
		return nil, false
	}
	options = r.rangeOptions
	r.nextID++
	r.remainingIDs--
	if r.remainingIDs == 0 {
		r.readRange()
	}
	return options, true
}
