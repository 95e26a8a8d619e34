package packed

import (
	"cmp"
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Reading and decoding the heads of a local snapshot takes nearly as long as building the indexes from them. So the next
// items are read while the previous ones are added.

const (
	// minBatchItems is how many items are read at a time, and up to eight times as many in a long run. Waking another core
	// can take as long as reading a few hundred.
	minBatchItems = 512
	// maxBatchBytes ends a batch of large items earlier.
	maxBatchBytes = 8 << 20
	// prefetchGroupBlocks is how many blocks are requested from the disk together.
	prefetchGroupBlocks = 32
)

// LoadBlock adds the next block of a local snapshot to a store that is being loaded. open returns the extent of a name.
func (s *pagedStore[T]) LoadBlock(r *fsmpb.BlockRecord, open func(name []byte) (io.ReaderAt, error)) error {
	if r.Items == 0 || r.Items > BlockItems || r.Heads == 0 || r.Heads > r.Size {
		return base.ErrInconsistent
	}
	b := &block{headBytes: r.Heads, size: r.Size, itemCount: uint16(r.Items)}
	if r.Finished {
		b.class = Finished
	}
	switch len(r.Bytes) {
	case int(r.Size):
		b.heads = r.Bytes[:r.Heads]
		b.payloads = r.Bytes[r.Heads:]
	case 0:
		extent, err := open(r.Piece)
		if err != nil {
			return err
		}
		b.extent = extent
	default:
		return base.ErrInconsistent
	}
	s.addBlock(b)
	return nil
}

// FinishLoad queues the loaded blocks that are at least half empty for compaction.
func (s *pagedStore[T]) FinishLoad() {
	for number, b := range s.blocks {
		if b != nil && 2*b.liveCount <= b.itemCount {
			s.packer.sparseBlocks = append(s.packer.sparseBlocks, uint32(number))
		}
	}
}

// LoadOptions says how a Loader reads.
type LoadOptions struct {
	// Stream reads one item at a time, with its payload, and does not add it to the store. Otherwise only heads are read.
	Stream bool
	// Beside calls other in another goroutine and own in this one, and waits for both. It may be nil.
	Beside func(other, own func())
	// Prefetch starts to read the first bytes of an extent, and does not wait. It may be nil.
	Prefetch func(extent io.ReaderAt, size int64)
	// Cached reports whether the caller needs no visit of an item, and then returns its outline. Such an item must be
	// simple, and is not read. Cached is called in the order of the IDs, maybe beside a visit. It may be nil.
	Cached func(id uint64) (outline any, ok bool)
}

// Loader adds the packed items of a local snapshot to a store that has loaded their blocks.
type Loader[T any] struct {
	store   *pagedStore[T]
	options LoadOptions

	// readItems changes only these fields, so it can run beside addItems.
	reader     *itemReader[T]
	run        HeadReader
	lastReadID uint64 // of the item that was read last
	readErr    error
	lastBlock  *block          // of that item
	prefetched map[*block]bool // the first blocks of the groups that were requested
}

// loadedItem is an item that was read, and is not added yet.
type loadedItem[T any] struct {
	id      uint64
	loc     location
	item    *T  // nil: it is cached
	outline any // of a cached item
}

// NewLoader returns a Loader for a store.
func NewLoader[T any](store Store[T], options LoadOptions) *Loader[T] {
	s := store.(*pagedStore[T])
	if options.Cached == nil {
		options.Cached = func(uint64) (any, bool) { return nil, false }
	}
	return &Loader[T]{store: s, options: options, reader: s.newReader(), prefetched: make(map[*block]bool)}
}

// LoadRun loads what SnapshotSink.Locations has received, and calls visit with each item, which is valid only during that
// call. Each ID must be above *lastID, which visit has to advance.
func (l *Loader[T]) LoadRun(run []byte, lastID *uint64, visit func(*T) error) error {
	batchSize := minBatchItems * min(1+8*len(run)/maxRunBytes, 8)
	runConcurrently := l.options.Beside
	if l.options.Stream || runConcurrently == nil {
		batchSize = 1
		runConcurrently = func(other, own func()) {
			own()
			other()
		}
	}
	l.run = NewHeadReader(run)
	l.lastReadID = 0
	ready := l.readItems(nil, 0, batchSize)
	freeBuffers := batchSize // the two batches take turns with the buffers from 0 and from n
	var next []loadedItem[T]
	var err error
	readNext := func() { next = l.readItems(next[:0], freeBuffers, batchSize) }
	addReady := func() { err = l.addItems(ready, lastID, visit) }
	for err == nil && l.readErr == nil {
		if l.run.Done() {
			addReady()
			break
		}
		runConcurrently(readNext, addReady)
		clear(ready)
		ready, next = next, ready
		freeBuffers = batchSize - freeBuffers
	}
	return cmp.Or(err, l.readErr)
}

// readItems appends up to n items of the run to the empty out. It decodes them into the buffers from firstBuffer on.
func (l *Loader[T]) readItems(out []loadedItem[T], firstBuffer, n int) []loadedItem[T] {
	blocks := l.store.blocks
	for bytes := 0; len(out) < n && bytes < maxBatchBytes && !l.run.Done(); {
		l.lastReadID += l.run.Uvarint()
		number := l.run.Uvarint()
		offset := l.run.Uvarint()
		if l.run.Failed() || number >= uint64(len(blocks)) || blocks[number] == nil || offset&^markBit >= BlockBytes {
			l.readErr = base.ErrInconsistent
			break
		}
		loc := location{uint32(number), uint32(offset)}
		if outline, ok := l.options.Cached(l.lastReadID); ok {
			out = append(out, loadedItem[T]{id: l.lastReadID, loc: loc, outline: outline})
			continue
		}
		l.prefetch(blocks, int(number))
		l.reader.buffer = firstBuffer + len(out)
		item, err := l.store.unpack(l.reader, l.lastReadID, loc, Part(l.options.Stream))
		if err != nil {
			l.readErr = WrapCorrupt(err)
			break
		}
		bytes += l.store.format.MemorySize(item) - len(l.store.format.Payload(item))
		out = append(out, loadedItem[T]{id: l.lastReadID, loc: loc, item: item})
	}
	return out
}

func (l *Loader[T]) addItems(items []loadedItem[T], lastID *uint64, visit func(*T) error) error {
	s := l.store
	stream := l.options.Stream
	for _, it := range items {
		if it.id <= *lastID {
			return base.ErrInconsistent
		}
		if it.item == nil {
			s.addLocation(s.pageFor(it.id), it.id, it.loc, it.outline, true)
			s.count++
			*lastID = it.id
			continue
		}
		if !stream {
			s.addLocation(s.pageFor(it.id), it.id, it.loc, s.format.Outline(it.item), s.format.IsSimple(it.item))
			s.count++
		}
		if err := visit(it.item); err != nil {
			return err
		}
	}
	return nil
}

// prefetch requests the heads of a block and its successors, which mostly have the next IDs. The kernel's own read-ahead
// would also fetch the payloads between them, and wait for the disk much more often.
func (l *Loader[T]) prefetch(blocks []*block, number int) {
	if l.options.Prefetch == nil || l.options.Stream || blocks[number] == l.lastBlock {
		return
	}
	l.lastBlock = blocks[number]
	for group := number / prefetchGroupBlocks * prefetchGroupBlocks; group <= number+prefetchGroupBlocks && group < len(blocks); group += prefetchGroupBlocks {
		if l.prefetched[blocks[group]] {
			continue
		}
		l.prefetched[blocks[group]] = true
		for _, b := range blocks[group:min(group+prefetchGroupBlocks, len(blocks))] {
			if b != nil && b.extent != nil {
				l.options.Prefetch(b.extent, int64(b.headBytes))
			}
		}
	}
}
