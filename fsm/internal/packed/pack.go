package packed

import "github.com/taskraft/taskraft/fsm/internal/base"

// This file decides when an item that is stored as a Go value is packed, which means encoded into a
// block.
//
// The garbage collector has to visit every Go value, and a Go value is several times as large as
// its packed form. A store therefore keeps only recently changed items as Go values. A task that
// starts and finishes quickly is not packed in between.
//
// Older items are packed in the order in which they changed. They are removed in roughly the same
// order, so most blocks become empty without further work. The other blocks are compacted.
//
// A finished task rarely changes again, so it is packed while it is still in the CPU cache. If all
// finished tasks fit into memory as Go values, packing waits for a grace period instead, during
// which retention may remove them.
//
// Some items have many parts, such as a workflow with many child tasks (see Format.IsLong). Such an
// item may change once for each part, and decoding it for each change would take quadratic time. It
// is therefore packed only when it has stopped changing, or when these items together exceed their
// memory limit.

const (
	// maxUnpackedBytes is the most memory that waiting tasks may take as Go values. Beyond it, the
	// oldest ones are packed into blocks.
	maxUnpackedBytes = 16 << 20
	// bytesToPackAtOnce is how much memory is freed at a time by packing Go values into blocks.
	bytesToPackAtOnce = 1 << 20
	// finishedGracePeriod is how long finished tasks stay unpacked if they all fit into memory.
	finishedGracePeriod = 5 * base.Second
	// manyPartItemGracePeriod is how long an item with many parts (see Format.IsLong) must stay
	// unchanged before it is packed into a block.
	manyPartItemGracePeriod = 5 * base.Second
	// minManyPartItemBudgetBytes is the least memory that unpacked items with many parts (see
	// Format.IsLong) are allowed to take, however low Config.Above is.
	minManyPartItemBudgetBytes = 32 << 20
	// maxSparseBlocks is how many blocks may be half empty before one is compacted. The delay lets
	// the blocks of draining queues become empty without compaction.
	maxSparseBlocks = 64
	// maxBlocksCompactedPerCall is the maximum number of blocks that one PackAndCompact compacts. It bounds
	// the latency of a log entry.
	maxBlocksCompactedPerCall = 16
)

// memoryLimitFactors holds the memory limits for the blocks of waiting items and of finished items.
// Each limit is a multiple of the configured spill threshold (Config.Above). Beyond the limit, new
// blocks go to disk.
//
// With the default settings, the finished tasks that one queue retains fit within their limit. A
// busy queue therefore does not write each finished task to disk just before retention removes it.
var memoryLimitFactors = [NumClasses]int64{Waiting: 1, Finished: 3}

// packingState holds the state for packing and compaction, which read-only copies of a store do not need.
type packingState struct {
	accessCount int // reads and writes of single items during exclusive use

	config *Config // if nil, all blocks stay in memory
	// memoryLimitDivisor scales down this store's memory limits: maxUnpackedBytes and Config.Above
	// are divided by it.
	memoryLimitDivisor int64

	lastReportedTime int64 // the current time as of the last call of Store.SetFinished
	finishedCount    int64 // the number of finished items that was passed to the last Store.SetFinished

	canPackManyPartItems bool // whether items with many parts (see Format.IsLong) may be packed

	packQueues       [numPackQueues]packQueue // the items that wait to be packed into blocks
	memoryBytes      [NumClasses]int64        // the size of the blocks in memory
	blockBytes       [NumClasses]int64        // the size of all blocks, in memory and on disk
	freeBlockNumbers []uint32
	sparseBlocks     []uint32 // blocks that have become half empty, oldest first

	summaryBytes int64 // the size of the summaries of all blocks

	// outlineInterner stores each distinct outline of the packed items once. An outline holds the
	// fields that many items have in common, such as the options of a task (see Format.Outline).
	outlineInterner Interner[any]

	canSharePayloads bool // new blocks may refer to payloads that are already on disk
	// payloadOnDiskByID maps the id of an item that has changed since it was packed to the place on
	// disk that still holds its payload.
	payloadOnDiskByID map[uint64]diskRange
	scratch           []byte

	writer             blockWriter
	usedByOneGoroutine bool // set by Store.SetExclusive
}

// PackAndCompact compacts some half-empty blocks. If the items that are stored as Go values take
// too much memory, it also packs the oldest of them into blocks. It does not change the value of
// any item.
func (s *itemStore[T]) PackAndCompact() {
	packing := s.packing
	for n := 0; n < maxBlocksCompactedPerCall && len(packing.sparseBlocks) > maxSparseBlocks; {
		if b := s.blocks[packing.sparseBlocks[0]]; b != nil && 2*b.liveCount <= b.itemCount {
			packing.panicOnReadError(s.compactBlock(packing.sparseBlocks[0]))
			n++
		}
		packing.sparseBlocks = packing.sparseBlocks[1:]
	}
	for class := range NumClasses {
		kind := packQueueID(class)
		queue := &packing.packQueues[kind]
		limit := packing.unpackedBytesLimit(kind)
		switch {
		case queue.reclaimableBytes() <= limit:
		case class != Finished:
			s.packDownTo(kind, max(limit-bytesToPackAtOnce/packing.memoryLimitDivisor, 0))
		case !packing.finishedItemsFitInMemoryUnpacked():
			s.packDownTo(kind, max(queue.reclaimableBytes()-maxUnpackedBytes, 0))
		default:
			for queue.reclaimableBytes() > limit && queue.fifo[0].addedAt < packing.lastReportedTime-finishedGracePeriod {
				s.packDownTo(kind, max(queue.reclaimableBytes()-bytesToPackAtOnce, 0))
			}
		}
	}
	s.packManyPartItems()
	if s.cache.lastResetAt < packing.lastReportedTime-manyPartItemGracePeriod {
		s.cache.reset(packing.lastReportedTime)
	}
}

// packManyPartItems packs items that have many parts, such as workflows with many child tasks (see
// Format.IsLong), into blocks. It first packs the oldest of these items, until the others are
// within their memory limit. It then also packs some items that have not changed for a grace
// period.
func (s *itemStore[T]) packManyPartItems() {
	packing := s.packing
	queue := &packing.packQueues[manyPartItemQueue]
	if !packing.canPackManyPartItems || len(queue.fifo) == 0 {
		return
	}
	s.packDownTo(manyPartItemQueue, packing.unpackedBytesLimit(manyPartItemQueue))
	// Pack only about maxUnpackedBytes of unchanged items per call, so that applying one log entry
	// does not take too long.
	stopAtBytes := max(queue.reclaimableBytes()-maxUnpackedBytes, 0)
	for queue.reclaimableBytes() > stopAtBytes && queue.fifo[0].addedAt < packing.lastReportedTime-manyPartItemGracePeriod {
		s.packOldest(manyPartItemQueue)
	}
}

// PackLong sets whether items with many parts (see Format.IsLong) may be packed into blocks.
func (s *itemStore[T]) PackLong(allowed bool) { s.packing.canPackManyPartItems = allowed }

// PackAll packs all items of a class that can be packed. If PackLong allows it, PackAll also packs
// the items with many parts (see Format.IsLong), whatever their class.
func (s *itemStore[T]) PackAll(class Class) {
	s.packDownTo(packQueueID(class), 0)
	if s.packing.canPackManyPartItems {
		s.packDownTo(manyPartItemQueue, 0)
	}
}

// SetFinished tells the store the current time and how many of its items are finished tasks. If all
// of those tasks fit into memory as Go values, PackAndCompact waits a few seconds before it packs
// each of them. Without a call of SetFinished, it does not wait.
func (s *itemStore[T]) SetFinished(now, count int64) {
	s.packing.lastReportedTime = now
	s.packing.finishedCount = count
}

// finishedItemsFitInMemoryUnpacked reports whether all finished tasks would fit into two thirds of
// their memory limit if they were stored as Go values instead of in blocks.
func (p *packingState) finishedItemsFitInMemoryUnpacked() bool {
	queue := &p.packQueues[Finished]
	budget := int64(base.DefaultRetainBytes)
	if p.config != nil {
		budget = 2 * p.config.Above
	}
	return p.finishedCount > 0 && p.finishedCount*(queue.itemMemoryBytes/max(queue.itemCount, 1)) <= budget
}

// unpackedBytesLimit returns how much memory the items in one packQueue may take as Go values while
// they wait to be packed into blocks.
func (p *packingState) unpackedBytesLimit(kind packQueueID) int64 {
	switch {
	case p.config != nil && p.config.Eager:
		return 0
	case kind == packQueueID(Finished):
		return BlockBytes
	case kind == manyPartItemQueue && p.config == nil:
		return 2 * minManyPartItemBudgetBytes
	case kind == manyPartItemQueue:
		return max(2*p.config.Above, minManyPartItemBudgetBytes)
	case p.config == nil:
		return maxUnpackedBytes / p.memoryLimitDivisor
	}
	return min(max(p.config.Above/2, bytesToPackAtOnce), maxUnpackedBytes) / p.memoryLimitDivisor
}

// packDownTo packs the oldest items of a packQueue into blocks, until the memory that the remaining
// items take is at most bytes.
func (s *itemStore[T]) packDownTo(kind packQueueID, bytes int64) {
	for s.packing.packQueues[kind].reclaimableBytes() > bytes {
		s.packOldest(kind)
	}
	s.finishBlock()
}

// packOldest removes the oldest entry from a packQueue, and adds its item to the block that is
// being built. An item with many parts (see Format.IsLong) gets a block of its own, which is
// finished immediately.
func (s *itemStore[T]) packOldest(kind packQueueID) {
	id, item := s.dequeueForPacking(kind)
	if item == nil {
		return
	}
	w := &s.packing.writer
	payload := s.format.Payload(item)
	if !w.canAdd(len(payload)) {
		s.finishBlock()
	}
	w.class = s.format.Class(item)
	w.beginItem(id, payload)
	s.encoder.AppendHead(&w.HeadWriter, item)
	w.finishItem()
	s.summarize(item)
	if kind == manyPartItemQueue {
		s.finishBlock()
	}
}

// finishBlock completes the block that is being built, and stores it in memory or on disk. For each
// item in the block, it replaces the Go value with the item's location in the block.
//
// A block never moves between memory and disk. When memory is short, the newest blocks are
// therefore the ones on disk, which is good because their items are needed last.
func (s *itemStore[T]) finishBlock() {
	packing := s.packing
	w := &packing.writer
	if len(w.items) == 0 {
		return
	}
	class := w.class
	b := packing.toDiskWithSharedPayloads()
	if b == nil && packing.shouldWriteBlocksToDisk(class, packing.bytesCountedTowardsMemoryLimit(class)) {
		b = w.toDisk(packing.config.Keep)
	}
	if b == nil {
		b = w.toMemory()
	}
	b.class = class
	s.attachSummaries(b)
	number := s.addBlock(b)
	for _, it := range w.items {
		p := s.pageFor(it.id)
		item, _ := p.unpackedItems.remove(uint8(it.id))
		s.addLocation(p, it.id, location{number, it.offset}, s.format.Outline(item), s.format.IsSimple(item))
	}
	w.reset()
}

// bytesCountedTowardsMemoryLimit returns how much of its memory limit a class of items (waiting or
// finished) has used. Once the limit is reached, the new blocks of that class go to disk.
//
// For waiting items, only the blocks in memory count. For finished tasks, the blocks on disk and
// the in-memory summaries count too. All new blocks of finished tasks therefore go to disk as long
// as these tasks do not all fit into memory. Keeping a few of them in memory would save little,
// because local snapshots write them to disk anyway.
func (p *packingState) bytesCountedTowardsMemoryLimit(class Class) int64 {
	if class == Finished {
		return p.blockBytes[class] + p.summaryBytes
	}
	return p.memoryBytes[class]
}

// shouldWriteBlocksToDisk reports whether new blocks of a class go to disk when the class uses this many bytes.
func (p *packingState) shouldWriteBlocksToDisk(class Class, bytes int64) bool {
	return p.config != nil && p.config.Keep != nil && bytes >= p.config.Above/p.memoryLimitDivisor*memoryLimitFactors[class]
}

// addBlock registers a new block and returns its number. The caller must add locations that point into it.
func (s *itemStore[T]) addBlock(b *block) uint32 {
	packing := s.packing
	packing.memoryBytes[b.class] += b.memoryBytes()
	packing.blockBytes[b.class] += int64(b.size)
	last := len(packing.freeBlockNumbers) - 1
	if last < 0 {
		s.blocks = append(s.blocks, b)
		return uint32(len(s.blocks) - 1)
	}
	number := packing.freeBlockNumbers[last]
	packing.freeBlockNumbers = packing.freeBlockNumbers[:last]
	s.blocks[number] = b
	return number
}

// addLocation records where an item is packed, and increments the number of live items in its
// block. It also stores two facts with the location, so that they are available without reading the
// block:
//   - outline holds the fields that the item has in common with many others (see Format.Outline).
//   - simple tells whether the item's index entries can be cached with a snapshot (see
//     Format.IsSimple).
func (s *itemStore[T]) addLocation(p *page[T], id uint64, loc location, outline any, simple bool) {
	if outline != nil {
		loc.offsetAndFlags |= s.packing.outlineInterner.Acquire(outline, maxInternedOutlines) * BlockBytes
	}
	if simple {
		loc.offsetAndFlags |= indexesCacheableBit
	}
	p.locations.set(uint8(id), loc)
	s.blocks[loc.block].liveCount++
}

// removeLocation removes the location of an ID, and reports whether the ID had one. A block is
// freed when its last location is removed.
func (s *itemStore[T]) removeLocation(p *page[T], id uint64) bool {
	loc, ok := p.locations.remove(uint8(id))
	if !ok {
		return false
	}
	s.cache.evict(id)
	packing := s.packing
	b := s.blocks[loc.block]
	packing.outlineInterner.Release(loc.internedOutlineID())
	b.liveCount--
	switch b.liveCount {
	case 0:
		packing.memoryBytes[b.class] -= b.memoryBytes()
		packing.blockBytes[b.class] -= int64(b.size)
		packing.freeBlockNumbers = append(packing.freeBlockNumbers, loc.block)
		s.blocks[loc.block] = nil
		s.sharedReader.evict(b)
		s.releaseSummaries(b)
	case b.itemCount / 2:
		packing.sparseBlocks = append(packing.sparseBlocks, loc.block)
	}
	return true
}

// panicOnReadError does nothing if err is nil. Otherwise it calls Config.Lost, and panics with a
// SpillError. In a read-only copy of a store, p is nil, so panicOnReadError only panics.
func (p *packingState) panicOnReadError(err error) {
	if err == nil {
		return
	}
	spillErr := &SpillError{err}
	if p != nil && p.config != nil && p.config.Lost != nil {
		p.config.Lost(spillErr)
	}
	panic(spillErr)
}
