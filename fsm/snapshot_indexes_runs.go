package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// An index cache ends with the ids of the tasks that it stands for, so the loader can read them beside the rows of the
// snapshot. They are in runs of consecutive ids with the same outline. A run is its length, its distance from the run
// before, and the number of its outline. A new number is followed by the outline's options. The length 0 ends the list.

// cachedRunWriter writes such runs.
type cachedRunWriter struct {
	e       *index.Encoder
	numbers map[any]int // of the outlines

	first, length uint64 // of the run that is not written yet
	outline       any
	written       uint64 // the id after the last written run
}

// add adds an id that is above all others.
func (w *cachedRunWriter) add(id uint64, outline any) {
	if id != w.first+w.length || outline != w.outline {
		w.flush()
		w.first = id
		w.outline = outline
	}
	w.length++
}

func (w *cachedRunWriter) flush() {
	if w.length == 0 {
		return
	}
	w.e.Uvarint(w.length)
	w.e.Uvarint(w.first - w.written)
	if number, known := w.numbers[w.outline]; known {
		w.e.Len(number)
	} else {
		w.e.Len(len(w.numbers))
		w.e.Text(string(w.outline.(*Options).AppendPacked(nil)))
		w.numbers[w.outline] = len(w.numbers)
	}
	w.written = w.first + w.length
	w.length = 0
}

func (w *cachedRunWriter) finish() {
	w.flush()
	w.e.Uvarint(0)
}

// cachedRunReader reads them.
type cachedRunReader struct {
	d        *index.Decoder
	outlines []any // by number

	next, remaining uint64 // of the current run; left is 0 after the last
	outline         any
}

func newCachedRunReader(d *index.Decoder) *cachedRunReader {
	r := &cachedRunReader{d: d, outlines: []any{nil}}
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
	if number >= uint64(len(r.outlines)) {
		number = uint64(len(r.outlines))
		r.outlines = append(r.outlines, record.UnpackOptions([]byte(r.d.Text())))
	}
	r.outline = r.outlines[number]
	if r.d.Err() != nil {
		r.remaining = 0
	}
}

// take implements packed.LoadOptions.Cached. The ids must ascend.
func (r *cachedRunReader) take(id uint64) (outline any, ok bool) {
	if r.remaining == 0 || id != r.next {
		return nil, false
	}
	outline = r.outline
	r.next++
	r.remaining--
	if r.remaining == 0 {
		r.readRun()
	}
	return outline, true
}
