package apply

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/fsm"
)

// Entries can be decoded in any order. A large entry is therefore decoded on another core, while it
// is being written to the log or while earlier entries are being applied.
const (
	// largeEntryBytes is the minimum size of an entry that is decoded in the background. Decoding a
	// smaller entry is faster than starting a goroutine.
	largeEntryBytes     = 32 << 10
	maxLookaheadEntries = 4 // the maximum distance from the applied index
)

// lookahead decodes the large entries that are about to be applied. It is safe for concurrent use.
type lookahead struct {
	mu      sync.Mutex
	pending []*pendingDecode
}

// pendingDecode is a large entry that may be decoded in the background.
type pendingDecode struct {
	index uint64
	// dataAddr points to the first byte of the entry's data. The index alone does not identify the
	// entry, because a later leader may replace the entry at that index.
	dataAddr *byte
	decoder  *fsm.Decoder
	entry    func() (*fsm.Entry, error) // decodes the entry, or waits for the goroutine that is decoding it
}

var decoderPool = sync.Pool{New: func() any { return new(fsm.Decoder) }}

func isLarge(l *raft.Log) bool {
	return l.Type == raft.LogCommand && len(l.Data) >= largeEntryBytes && !IsRestoreEntry(l.Data)
}

func newPendingDecode(l *raft.Log) *pendingDecode {
	d, data := decoderPool.Get().(*fsm.Decoder), l.Data
	return &pendingDecode{l.Index, &data[0], d, sync.OnceValues(func() (*fsm.Entry, error) { return d.Entry(data) })}
}

// release returns the decoder to the pool. Call it after the entry has been applied.
func (d *pendingDecode) release() {
	d.decoder.Reset()
	decoderPool.Put(d.decoder)
}

// start begins to decode the large entries within maxLookaheadEntries of the applied index. If an
// entry is never applied, nothing waits for its goroutine, which has no side effects.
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

// take removes and returns the pendingDecode for a large entry. It creates a new one if decoding
// has not started.
func (la *lookahead) take(l *raft.Log) *pendingDecode {
	la.mu.Lock()
	defer la.mu.Unlock()
	for i, d := range la.pending {
		if d.index == l.Index && d.dataAddr == &l.Data[0] {
			la.pending = slices.Delete(la.pending, i, i+1)
			return d
		}
	}
	return newPendingDecode(l)
}
