package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// An index cache ends with the IDs of the tasks that it covers. The loader reads this list in step
// with the snapshot's list of task locations. For a delayed task that can become ready without
// being read, the list also holds the task's options (see taskFormat.Outline). For any other task,
// the options are nil.
//
// The list consists of ranges of consecutive IDs with the same options. Each range is encoded as
// its length, its distance from the previous range, and a number that stands for its options. The
// first use of a number is followed by the options themselves. A length of 0 terminates the list.

// cachedIDRangeWriter writes the ranges of task IDs at the end of an index cache.
type cachedIDRangeWriter struct {
	e *index.Encoder
	// numberByOptions maps the task options that have been written to the numbers that stand for
	// them. The number of nil is 0.
	numberByOptions map[any]int

	// firstID and length describe the current range of IDs, which has not been written yet.
	firstID, length uint64
	rangeOptions    any
	// previousRangeEnd is the first ID after the last range that was written.
	previousRangeEnd uint64
}

// add appends a task to the list of tasks that the index cache covers. id must be greater than all
// earlier IDs. options may be nil.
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

// cachedIDRangeReader reads the ranges of task IDs at the end of an index cache.
type cachedIDRangeReader struct {
	d               *index.Decoder
	optionsByNumber []any // the task options read so far; element 0 is nil

	// nextID and remainingIDs describe the unread part of the current range of IDs. remainingIDs is
	// 0 after the last range.
	nextID, remainingIDs uint64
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

// consumeIfCached reports whether the index cache covers the task with this ID. If so, it advances
// past the ID and returns the task's cached options, which may be nil. It must be called with
// ascending IDs. It implements packed.LoadOptions.Cached.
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
