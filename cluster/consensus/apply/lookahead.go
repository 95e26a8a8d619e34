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
	largeEntryBytes     = 32 << 10 // bytes; a smaller one is decoded sooner than a goroutine starts
	maxLookaheadEntries = 4        // entries
)

// lookahead has the large entries that are about to be applied. It is safe for concurrent use.
type lookahead struct {
	mu      sync.Mutex
	pending []*pendingDecode
}

// pendingDecode is one such entry.
type pendingDecode struct {
	index   uint64
	data    *byte // identifies it: a later leader may replace the entry at an index
	decoder *fsm.Decoder
	entry   func() (*fsm.Entry, error) // decodes it, or waits for the goroutine that does
}

var decoderPool = sync.Pool{New: func() any { return new(fsm.Decoder) }}

func isLarge(l *raft.Log) bool {
	return l.Type == raft.LogCommand && len(l.Data) >= largeEntryBytes && !IsRestoreEntry(l.Data)
}

func newPendingDecode(l *raft.Log) *pendingDecode {
	d, data := decoderPool.Get().(*fsm.Decoder), l.Data
	return &pendingDecode{l.Index, &data[0], d, sync.OnceValues(func() (*fsm.Entry, error) { return d.Entry(data) })}
}

// release reuses the memory of an entry that has been applied.
func (d *pendingDecode) release() {
	d.decoder.Reset()
	decoderPool.Put(d.decoder)
}

// start decodes the large entries that follow closely on an applied index. Nothing waits for the goroutine of an
// entry that is never applied: it only computes.
func (la *lookahead) start(logs []*raft.Log, applied uint64) {
	la.mu.Lock()
	defer la.mu.Unlock()
	la.pending = slices.DeleteFunc(la.pending, func(d *pendingDecode) bool { return d.index <= applied })
	for _, l := range logs {
		if l.Index > applied+maxLookaheadEntries {
			return
		}
		if isLarge(l) && !slices.ContainsFunc(la.pending, func(d *pendingDecode) bool { return d.index == l.Index }) {
			d := newPendingDecode(l)
			la.pending = append(la.pending, d)
			go func() { _, _ = d.entry() }() // the applier gets the result
		}
	}
}

// take returns the decoding of a large entry, whether or not it was started.
func (la *lookahead) take(l *raft.Log) *pendingDecode {
	la.mu.Lock()
	defer la.mu.Unlock()
	for i, d := range la.pending {
		if d.index == l.Index && d.data == &l.Data[0] {
			la.pending = slices.Delete(la.pending, i, i+1)
			return d
		}
	}
	return newPendingDecode(l)
}
