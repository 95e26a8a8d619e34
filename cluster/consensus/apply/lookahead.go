package apply

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/fsm"
)

// Decoding needs no order. So a large entry is decoded on another core, while it is written to the log or while
// the entries before it are applied.
const (
	largeEntry = 32 << 10 // bytes; a smaller one is decoded sooner than a goroutine starts
	mostAhead  = 4        // entries
)

// lookahead has the large entries that are about to be applied. It is safe for concurrent use.
type lookahead struct {
	mu      sync.Mutex
	started []*decoding
}

// decoding is one such entry.
type decoding struct {
	index   uint64
	data    *byte // identifies it: a later leader may replace the entry at an index
	decoder *fsm.Decoder
	entry   func() (*fsm.Entry, error) // decodes it, or waits for the goroutine that does
}

var decoders = sync.Pool{New: func() any { return new(fsm.Decoder) }}

func isLarge(l *raft.Log) bool {
	return l.Type == raft.LogCommand && len(l.Data) >= largeEntry && !IsRestoreEntry(l.Data)
}

func newDecoding(l *raft.Log) *decoding {
	d, data := decoders.Get().(*fsm.Decoder), l.Data
	return &decoding{l.Index, &data[0], d, sync.OnceValues(func() (*fsm.Entry, error) { return d.Entry(data) })}
}

// release reuses the memory of an entry that has been applied.
func (d *decoding) release() {
	d.decoder.Reset()
	decoders.Put(d.decoder)
}

// start decodes the large entries that follow closely on an applied index. Nothing waits for the goroutine of an
// entry that is never applied: it only computes.
func (x *lookahead) start(logs []*raft.Log, applied uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.started = slices.DeleteFunc(x.started, func(d *decoding) bool { return d.index <= applied })
	for _, l := range logs {
		if l.Index > applied+mostAhead {
			return
		}
		if isLarge(l) && !slices.ContainsFunc(x.started, func(d *decoding) bool { return d.index == l.Index }) {
			d := newDecoding(l)
			x.started = append(x.started, d)
			go func() { _, _ = d.entry() }() // the applier gets the result
		}
	}
}

// take returns the decoding of a large entry, whether or not it was started.
func (x *lookahead) take(l *raft.Log) *decoding {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, d := range x.started {
		if d.index == l.Index && d.data == &l.Data[0] {
			x.started = slices.Delete(x.started, i, i+1)
			return d
		}
	}
	return newDecoding(l)
}
