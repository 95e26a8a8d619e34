package packed

import (
	"cmp"
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// When a local snapshot is loaded, reading and decoding its items takes nearly as long as building
// the indexes from them. A Loader therefore reads the next batch of items while it adds the
// previous batch.

const (
	// minBatchItems is the number of items per batch if LoadRun has few items to load. With many
	// items, the batches are up to eight times as large, because waking another core can take as
	// long as reading a few hundred items.
	minBatchItems = 512
	// maxBatchBytes limits the memory of a batch of large items.
	maxBatchBytes = 8 << 20
	// prefetchGroupBlocks is how many blocks are prefetched together.
	prefetchGroupBlocks = 32
)

// LoadBlock adds the next block of a local snapshot to a store that is being loaded. open returns
// the extent that has a name from Local.Name.
func (s *itemStore[T]) LoadBlock(r *fsmpb.BlockRecord, open func(name []byte) (io.ReaderAt, error)) error {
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
		b.diskReader = extent
	default:
		return base.ErrInconsistent
	}
	s.addBlock(b)
	return nil
}

// FinishLoad queues the loaded blocks that are at least half empty for compaction.
func (s *itemStore[T]) FinishLoad() {
	for number, b := range s.blocks {
		if b != nil && 2*b.liveCount <= b.itemCount {
			s.packing.sparseBlocks = append(s.packing.sparseBlocks, uint32(number))
		}
	}
}

// LoadOptions configures a Loader.
type LoadOptions struct {
	// Stream makes the Loader read one item at a time, with its payload, without adding it to the
	// store. Otherwise the Loader does not read payloads.
	Stream bool
	// Beside runs other on another goroutine and own on the calling goroutine, and waits for both.
	// It may be nil.
	Beside func(other, own func())
	// Prefetch starts readahead of the first size bytes of an extent, without blocking. It may be
	// nil.
	Prefetch func(extent io.ReaderAt, size int64)
	// Cached lets the Loader skip items whose index entries the caller has restored from a cache.
	// If Cached returns true for an ID, the Loader neither reads nor visits that item. It may
	// return true only for items that allow such caching (see Format.IsSimple).
	//
	// Cached must then also return the item's outline, which holds the fields that the item has in
	// common with many others (see Format.Outline).
	//
	// Cached is called in ID order, possibly concurrently with a visit. It may be nil.
	Cached func(id uint64) (outline any, ok bool)
}

// Loader adds the packed items of a local snapshot to a store that has loaded their blocks.
type Loader[T any] struct {
	store   *itemStore[T]
	options LoadOptions

	// readItems changes only the following fields, so it can run concurrently with addItems.
	reader             *itemReader[T]
	locationListReader HeadReader
	lastReadID         uint64
	readErr            error
	lastBlock          *block // the block of the last item that was read
	// isGroupPrefetched tracks which groups of prefetchGroupBlocks consecutive blocks have been
	// prefetched. The key is a group's first block.
	isGroupPrefetched map[*block]bool
}

// loadedItem is an item that has been read, but not yet added to the store.
type loadedItem[T any] struct {
	id   uint64
	loc  location
	item *T // nil if LoadOptions.Cached returned true
	// cachedOutline is set only if the item was not read. It holds the fields that the item has in
	// common with many others, as LoadOptions.Cached has returned them.
	cachedOutline any
}

// NewLoader returns a Loader for a store.
func NewLoader[T any](store Store[T], options LoadOptions) *Loader[T] {
	s := store.(*itemStore[T])
	if options.Cached == nil {
		options.Cached = func(uint64) (any, bool) { return nil, false }
	}
	return &Loader[T]{store: s, options: options, reader: s.newReader(), isGroupPrefetched: make(map[*block]bool)}
}

// LoadRun loads the items that run lists, and calls visit for each of them. run is an encoded list
// of IDs and locations, as WriteLocal has passed it to SnapshotSink.Locations. An item is valid
// only during its visit. Each ID must be greater than *lastID, which visit must advance.
func (l *Loader[T]) LoadRun(run []byte, lastID *uint64, visit func(*T) error) error {
	batchSize := minBatchItems * min(1+8*len(run)/maxLocationListBytes, 8)
	runConcurrently := l.options.Beside
	if l.options.Stream || runConcurrently == nil {
		batchSize = 1
		runConcurrently = func(other, own func()) {
			own()
			other()
		}
	}
	l.locationListReader = NewHeadReader(run)
	l.lastReadID = 0
	ready := l.readItems(nil, 0, batchSize)
	// The next batch is decoded while the previous batch is still in use, so the two need separate
	// decoder buffers. The batches therefore alternate between the buffers that start at number 0
	// and those that start at number batchSize.
	nextFirstBuffer := batchSize
	var next []loadedItem[T]
	var err error
	readNext := func() { next = l.readItems(next[:0], nextFirstBuffer, batchSize) }
	addReady := func() { err = l.addItems(ready, lastID, visit) }
	for err == nil && l.readErr == nil {
		if l.locationListReader.Done() {
			addReady()
			break
		}
		runConcurrently(readNext, addReady)
		clear(ready)
		ready, next = next, ready
		nextFirstBuffer = batchSize - nextFirstBuffer
	}
	return cmp.Or(err, l.readErr)
}

// readItems reads up to n more of the items that LoadRun is loading, and appends them to out, which
// must be empty. It decodes them into consecutive decoder buffers, starting at the number
// firstBuffer.
func (l *Loader[T]) readItems(out []loadedItem[T], firstBuffer, n int) []loadedItem[T] {
	blocks := l.store.blocks
	for bytes := 0; len(out) < n && bytes < maxBatchBytes && !l.locationListReader.Done(); {
		l.lastReadID += l.locationListReader.Uvarint()
		number := l.locationListReader.Uvarint()
		offset := l.locationListReader.Uvarint()
		if l.locationListReader.Failed() || number >= uint64(len(blocks)) || blocks[number] == nil || offset&^pendingChangeBit >= BlockBytes {
			l.readErr = base.ErrInconsistent
			break
		}
		loc := location{uint32(number), uint32(offset)}
		if outline, ok := l.options.Cached(l.lastReadID); ok {
			out = append(out, loadedItem[T]{id: l.lastReadID, loc: loc, cachedOutline: outline})
			continue
		}
		l.prefetch(blocks, int(number))
		l.reader.decoderBufferNumber = firstBuffer + len(out)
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
			s.addLocation(s.pageFor(it.id), it.id, it.loc, it.cachedOutline, true)
			s.itemCount++
			*lastID = it.id
			continue
		}
		if !stream {
			s.addLocation(s.pageFor(it.id), it.id, it.loc, s.format.Outline(it.item), s.format.IsSimple(it.item))
			s.itemCount++
		}
		if err := visit(it.item); err != nil {
			return err
		}
	}
	return nil
}

// prefetch starts readahead for a block and for the following blocks, which usually hold the next
// IDs. It requests only the start of each block, which holds the items' fields. The kernel's own
// readahead would also fetch the payloads, and wait for the disk much more often.
func (l *Loader[T]) prefetch(blocks []*block, number int) {
	if l.options.Prefetch == nil || l.options.Stream || blocks[number] == l.lastBlock {
		return
	}
	l.lastBlock = blocks[number]
	for group := number / prefetchGroupBlocks * prefetchGroupBlocks; group <= number+prefetchGroupBlocks && group < len(blocks); group += prefetchGroupBlocks {
		if l.isGroupPrefetched[blocks[group]] {
			continue
		}
		l.isGroupPrefetched[blocks[group]] = true
		for _, b := range blocks[group:min(group+prefetchGroupBlocks, len(blocks))] {
			if b != nil && b.diskReader != nil {
				l.options.Prefetch(b.diskReader, int64(b.headBytes))
			}
		}
	}
}
