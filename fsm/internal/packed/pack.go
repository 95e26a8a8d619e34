package packed

import "github.com/taskraft/taskraft/fsm/internal/base"

// This file decides when a record (an item that is stored as a Go value) is packed into a block.
//
// The garbage collector has to visit every record, and a record is several times as large as its
// packed form. A store therefore keeps only recently changed items as records. A task that starts
// and finishes quickly is not packed in between.
//
// Older records are packed in the order in which they changed. That is roughly the order in which
// they are removed, so most blocks become empty without further work. The other blocks are
// compacted.
//
// A finished task rarely changes again, so it is packed while it is still in the CPU cache. If all
// finished tasks fit into memory as records, they get a grace period instead, during which
// retention may remove them.
//
// A record is called long if it has many parts, such as a workflow with many child tasks. It may
// change once for each part, and decoding it for each change would take quadratic time. It is
// therefore packed only when it has stopped changing, or when the long records exceed their memory
// limit.

const (
	// maxRecordBytes is the most memory that waiting tasks may take as Go values (records). Beyond
	// it, the oldest ones are packed into blocks.
	maxRecordBytes = 16 << 20
	// packStepBytes is how much memory is freed at a time by packing Go values (records) into
	// blocks.
	packStepBytes = 1 << 20
	// finishedGracePeriod is how long finished tasks stay unpacked if they all fit into memory.
	finishedGracePeriod = 5 * base.Second
	// longRecordGracePeriod is how long an item with many parts (see Format.IsLong) must stay
	// unchanged before it is packed into a block.
	longRecordGracePeriod = 5 * base.Second
	// minLongRecordBudgetBytes is the least memory that unpacked items with many parts (see
	// Format.IsLong) are allowed to take, however low Config.Above is.
	minLongRecordBudgetBytes = 32 << 20
	// maxSparseBlocks is how many blocks may be half empty before one is compacted. The delay lets
	// the blocks of draining queues become empty without compaction.
	maxSparseBlocks = 64
	// maxCompactions is the maximum number of blocks that one PackAndCompact compacts. It bounds
	// the latency of a log entry.
	maxCompactions = 16
)

// memoryLimitFactors sets how much memory the blocks of waiting and of finished items may take
// before they spill to disk, as multiples of the threshold Config.Above. By default, the limit for
// finished items is large enough for the finished tasks that one queue retains. A busy queue
// therefore does not write each task to disk only to remove it.
var memoryLimitFactors = [NumClasses]int64{Waiting: 1, Finished: 3}

// packer holds the state for packing and compaction, which read-only copies of a store do not need.
type packer struct {
	accessCount int // reads and writes of single items during exclusive use

	config *Config // if nil, all blocks stay in memory
	// memoryLimitDivisor scales down this store's memory limits: maxRecordBytes and Config.Above
	// are divided by it.
	memoryLimitDivisor int64

	now           int64 // the time passed to the last Store.SetFinished
	finishedCount int64 // the number of finished items that was passed to the last Store.SetFinished

	canPackLongRecords bool // whether items with many parts (see Format.IsLong) may be packed

	queues       [numQueueKinds]packQueue // the records that wait to be packed
	memoryBytes  [NumClasses]int64        // the size of the blocks in memory
	blockBytes   [NumClasses]int64        // the size of all blocks, in memory and on disk
	freeNumbers  []uint32                 // block numbers that can be reused
	sparseBlocks []uint32                 // blocks that have become half empty, oldest first

	summaryBytes int64 // the size of the summaries of all blocks

	outlines Interner[any] // interns the values that Format.Outline has returned for the packed items

	canSharePayloads bool // new blocks may refer to payloads that are already on disk
	// payloadOrigins maps the id of an item that has changed since it was packed to the place on
	// disk that still holds its payload.
	payloadOrigins map[uint64]extentRange
	scratch        []byte

	writer    blockWriter
	exclusive bool // only one goroutine uses the store
}

// PackAndCompact compacts some half-empty blocks, and packs the oldest records if the records take
// too much memory. It does not change the value of any item.
func (s *pagedStore[T]) PackAndCompact() {
	packer := s.packer
	for n := 0; n < maxCompactions && len(packer.sparseBlocks) > maxSparseBlocks; {
		if b := s.blocks[packer.sparseBlocks[0]]; b != nil && 2*b.liveCount <= b.itemCount {
			packer.panicOnReadError(s.compact(packer.sparseBlocks[0]))
			n++
		}
		packer.sparseBlocks = packer.sparseBlocks[1:]
	}
	for class := range NumClasses {
		kind := queueKind(class)
		queue := &packer.queues[kind]
		limit := packer.recordLimit(kind)
		switch {
		case queue.weight() <= limit:
		case class != Finished:
			s.packDownTo(kind, max(limit-packStepBytes/packer.memoryLimitDivisor, 0))
		case !packer.finishedRecordsFit():
			s.packDownTo(kind, max(queue.weight()-maxRecordBytes, 0))
		default:
			for queue.weight() > limit && queue.fifo[0].addedAt < packer.now-finishedGracePeriod {
				s.packDownTo(kind, max(queue.weight()-packStepBytes, 0))
			}
		}
	}
	s.packLongRecords()
	if s.cache.lastResetAt < packer.now-longRecordGracePeriod {
		s.cache.reset(packer.now)
	}
}

// packLongRecords packs the items with many parts (see Format.IsLong) into blocks. It first packs
// the oldest ones until the rest are within their memory limit. It then packs some of those that
// have stopped changing.
func (s *pagedStore[T]) packLongRecords() {
	packer := s.packer
	queue := &packer.queues[longRecordQueue]
	if !packer.canPackLongRecords || len(queue.fifo) == 0 {
		return
	}
	s.packDownTo(longRecordQueue, packer.recordLimit(longRecordQueue))
	floor := max(queue.weight()-maxRecordBytes, 0) // limits the work per call, and so the time to apply a log entry
	for queue.weight() > floor && queue.fifo[0].addedAt < packer.now-longRecordGracePeriod {
		s.packOldest(longRecordQueue)
	}
}

// PackLong sets whether items with many parts (see Format.IsLong) may be packed into blocks.
func (s *pagedStore[T]) PackLong(allowed bool) { s.packer.canPackLongRecords = allowed }

// PackAll packs all items of a class that can be packed. If PackLong allows it, PackAll also packs
// the items with many parts (see Format.IsLong), whatever their class.
func (s *pagedStore[T]) PackAll(class Class) {
	s.packDownTo(queueKind(class), 0)
	if s.packer.canPackLongRecords {
		s.packDownTo(longRecordQueue, 0)
	}
}

// SetFinished gives PackAndCompact the current time and the number of items of the class Finished. Without it, those
// items get no grace period.
func (s *pagedStore[T]) SetFinished(now, count int64) {
	s.packer.now = now
	s.packer.finishedCount = count
}

// finishedRecordsFit reports whether all finished tasks would fit into two thirds of their memory
// limit as records.
func (p *packer) finishedRecordsFit() bool {
	queue := &p.queues[Finished]
	budget := int64(base.DefaultRetainBytes)
	if p.config != nil {
		budget = 2 * p.config.Above
	}
	return p.finishedCount > 0 && p.finishedCount*(queue.bytes/max(queue.records, 1)) <= budget
}

// recordLimit returns how much memory the records of a queue may take.
func (p *packer) recordLimit(kind queueKind) int64 {
	switch {
	case p.config != nil && p.config.Eager:
		return 0
	case kind == queueKind(Finished):
		return BlockBytes
	case kind == longRecordQueue && p.config == nil:
		return 2 * minLongRecordBudgetBytes
	case kind == longRecordQueue:
		return max(2*p.config.Above, minLongRecordBudgetBytes)
	case p.config == nil:
		return maxRecordBytes / p.memoryLimitDivisor
	}
	return min(max(p.config.Above/2, packStepBytes), maxRecordBytes) / p.memoryLimitDivisor
}

// packDownTo packs the oldest items of a packQueue into blocks, until the memory that the remaining
// items take is at most bytes.
func (s *pagedStore[T]) packDownTo(kind queueKind, bytes int64) {
	for s.packer.queues[kind].weight() > bytes {
		s.packOldest(kind)
	}
	s.finishBlock()
}

// packOldest removes the oldest entry from a packQueue, and adds its item to the block that is
// being built. An item with many parts (see Format.IsLong) gets a block of its own, which is
// finished immediately.
func (s *pagedStore[T]) packOldest(kind queueKind) {
	id, item := s.dequeueForPacking(kind)
	if item == nil {
		return
	}
	w := &s.packer.writer
	payload := s.format.Payload(item)
	if !w.canAdd(len(payload)) {
		s.finishBlock()
	}
	w.class = s.format.Class(item)
	w.beginItem(id, payload)
	s.encoder.AppendHead(&w.HeadWriter, item)
	w.finishItem()
	s.summarize(item)
	if kind == longRecordQueue {
		s.finishBlock()
	}
}

// finishBlock completes the block that is being built, and stores it in memory or on disk. For each
// item in the block, it replaces the Go value with the item's location in the block.
//
// A block never moves between memory and disk. When memory is short, the newest blocks are
// therefore the ones on disk, which is good because their items are needed last.
func (s *pagedStore[T]) finishBlock() {
	packer := s.packer
	w := &packer.writer
	if len(w.items) == 0 {
		return
	}
	class := w.class
	b := packer.toDiskWithSharedPayloads()
	if b == nil && packer.shouldSpill(class, packer.spillUsage(class)) {
		b = w.toDisk(packer.config.Keep)
	}
	if b == nil {
		b = w.toMemory()
	}
	b.class = class
	s.attachSummaries(b)
	number := s.addBlock(b)
	for _, it := range w.items {
		p := s.pageFor(it.id)
		item, _ := p.records.remove(uint8(it.id))
		s.addLocation(p, it.id, location{number, it.offset}, s.format.Outline(item), s.format.IsSimple(item))
	}
	w.reset()
}

// spillUsage returns the byte count that is compared with the memory limit of a class, to decide
// whether its next block goes to disk.
//
// For waiting items, that is the size of the blocks in memory. For finished tasks, it also includes
// the blocks on disk and the summaries, so all new blocks go to disk while the finished tasks do
// not all fit into memory. Keeping a few of them in memory would save little, because local
// snapshots write them to disk anyway.
func (p *packer) spillUsage(class Class) int64 {
	if class == Finished {
		return p.blockBytes[class] + p.summaryBytes
	}
	return p.memoryBytes[class]
}

// shouldSpill reports whether new blocks of a class go to disk when the class uses this many bytes.
func (p *packer) shouldSpill(class Class, bytes int64) bool {
	return p.config != nil && p.config.Keep != nil && bytes >= p.config.Above/p.memoryLimitDivisor*memoryLimitFactors[class]
}

// addBlock registers a new block and returns its number. The caller must add locations that point into it.
func (s *pagedStore[T]) addBlock(b *block) uint32 {
	packer := s.packer
	packer.memoryBytes[b.class] += b.memoryBytes()
	packer.blockBytes[b.class] += int64(b.size)
	last := len(packer.freeNumbers) - 1
	if last < 0 {
		s.blocks = append(s.blocks, b)
		return uint32(len(s.blocks) - 1)
	}
	number := packer.freeNumbers[last]
	packer.freeNumbers = packer.freeNumbers[:last]
	s.blocks[number] = b
	return number
}

// addLocation records where an item is packed, and counts it as live in its block. outline and
// simple are the results of Format.Outline and Format.IsSimple for the item, which the location
// caches.
func (s *pagedStore[T]) addLocation(p *page[T], id uint64, loc location, outline any, simple bool) {
	if outline != nil {
		loc.offsetAndFlags |= s.packer.outlines.Acquire(outline, maxOutlines) * BlockBytes
	}
	if simple {
		loc.offsetAndFlags |= simpleItemBit
	}
	p.locations.set(uint8(id), loc)
	s.blocks[loc.block].liveCount++
}

// removeLocation removes the location of an ID, and reports whether the ID had one. A block is
// freed when its last location is removed.
func (s *pagedStore[T]) removeLocation(p *page[T], id uint64) bool {
	loc, ok := p.locations.remove(uint8(id))
	if !ok {
		return false
	}
	s.cache.evict(id)
	packer := s.packer
	b := s.blocks[loc.block]
	packer.outlines.Release(loc.outlineNumber())
	b.liveCount--
	switch b.liveCount {
	case 0:
		packer.memoryBytes[b.class] -= b.memoryBytes()
		packer.blockBytes[b.class] -= int64(b.size)
		packer.freeNumbers = append(packer.freeNumbers, loc.block)
		s.blocks[loc.block] = nil
		s.sharedReader.evict(b)
		s.releaseSummaries(b)
	case b.itemCount / 2:
		packer.sparseBlocks = append(packer.sparseBlocks, loc.block)
	}
	return true
}

// panicOnReadError does nothing if err is nil. Otherwise it calls Config.Lost, and panics with a
// SpillError. A copy of a store has a nil packer, and only panics.
func (p *packer) panicOnReadError(err error) {
	if err == nil {
		return
	}
	spillErr := &SpillError{err}
	if p != nil && p.config != nil && p.config.Lost != nil {
		p.config.Lost(spillErr)
	}
	panic(spillErr)
}
