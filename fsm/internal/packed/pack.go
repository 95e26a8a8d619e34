package packed

import "github.com/taskraft/taskraft/fsm/internal/base"

// The garbage collector has to visit every record, and a record is several times as large as its packed form. So a store
// keeps only its latest changes as records, and a task that starts and finishes quickly is not packed on its way.
//
// Older records are packed in the order in which they changed. That is roughly the order in which they are removed, so
// most blocks become empty by themselves. The others are compacted.
//
// A finished task rarely changes again, and is packed while it is still in the processor's cache. If all finished tasks
// fit into memory as records, they get a grace period instead, in which retention may remove them.
//
// A long record, such as the caller of a large fan-out, may change once for each of its parts. Decoding it each time
// would take quadratic time, so it is packed only when it has stopped changing, or when long records exceed their limit.

const (
	// recentBytes is how much memory the records of waiting tasks take at most before the oldest are packed.
	recentBytes = 16 << 20
	// packBytes is how much of that is packed at a time.
	packBytes = 1 << 20
	// finishedGrace is how long finished tasks stay records if they all fit.
	finishedGrace = 5 * base.Second
	// busyGrace is how long a long record must not change before it is packed.
	busyGrace = 5 * base.Second
	// longBytes is the least memory that long records may take while they change.
	longBytes = 32 << 20
	// sparseBlocks is how many blocks may be half empty before one is compacted. The delay lets blocks
	// that queues are draining become empty without compaction.
	sparseBlocks = 64
	// maxCompactions is the most blocks that one PackAndCompact compacts, which bounds the latency of an entry.
	maxCompactions = 16
)

// memoryFactors is how many times Config.Above the blocks of a class may take in memory. What one queue
// retains by default fits, so a busy queue does not write each task to disk only to remove it.
var memoryFactors = [NumClasses]int64{Waiting: 1, Finished: 3}

// packer holds the state for packing and compaction, which read-only copies of a store do not need.
type packer struct {
	accesses int // reads and writes of single items during exclusive use

	config  *Config // nil: all blocks stay in memory
	divisor int64   // the store gets this fraction of recentBytes and of Config.Above

	now      int64 // the time of the last Store.SetFinished
	finished int64 // the number of Finished items at that time

	packsLong bool // see Store.PackLong

	queues     [queueKinds]packQueue // the records that wait to be packed
	inMemory   [NumClasses]int64     // bytes of blocks
	blockBytes [NumClasses]int64     // the same with those on disk
	unused     []uint32              // block numbers that can be reused
	sparse     []uint32              // blocks that have become half empty, oldest first

	summaryBytes int64 // of all blocks

	outlines Interner[any] // the distinct Format.Outline values of packed items

	shares  bool                   // new blocks may refer to payloads that are already on disk
	origins map[uint64]extentRange // by id: where the payloads of records were on disk
	scratch []byte

	writer    blockWriter
	exclusive bool // only one goroutine uses the store
}

// PackAndCompact compacts some half-empty blocks, and packs the oldest records if records take too much memory. No item
// changes its value.
func (s *pagedStore[T]) PackAndCompact() {
	packer := s.packer
	for n := 0; n < maxCompactions && len(packer.sparse) > sparseBlocks; {
		if b := s.blocks[packer.sparse[0]]; b != nil && 2*b.live <= b.items {
			packer.mustRead(s.compact(packer.sparse[0]))
			n++
		}
		packer.sparse = packer.sparse[1:]
	}
	for class := range NumClasses {
		kind := queueKind(class)
		queue := &packer.queues[kind]
		limit := packer.recordLimit(kind)
		switch {
		case queue.weight() <= limit:
		case class != Finished:
			s.packDownTo(kind, max(limit-packBytes/packer.divisor, 0))
		case !packer.finishedFit():
			s.packDownTo(kind, max(queue.weight()-recentBytes, 0))
		default:
			for queue.weight() > limit && queue.all[0].at < packer.now-finishedGrace {
				s.packDownTo(kind, max(queue.weight()-packBytes, 0))
			}
		}
	}
	s.packLongRecords()
	if s.cache.since < packer.now-busyGrace {
		s.cache.empty(packer.now)
	}
}

// packLongRecords packs the long records that exceed their limit, and some of those that have stopped changing.
func (s *pagedStore[T]) packLongRecords() {
	packer := s.packer
	queue := &packer.queues[longQueue]
	if !packer.packsLong || len(queue.all) == 0 {
		return
	}
	s.packDownTo(longQueue, packer.recordLimit(longQueue))
	floor := max(queue.weight()-recentBytes, 0) // bounds the latency of an entry
	for queue.weight() > floor && queue.all[0].at < packer.now-busyGrace {
		s.packOldest(longQueue)
	}
}

// PackLong says whether long records may be packed.
func (s *pagedStore[T]) PackLong(allowed bool) { s.packer.packsLong = allowed }

// PackAll packs all records of a class that can be packed, and the long records of all classes.
func (s *pagedStore[T]) PackAll(class Class) {
	s.packDownTo(queueKind(class), 0)
	if s.packer.packsLong {
		s.packDownTo(longQueue, 0)
	}
}

// SetFinished gives PackAndCompact the current time and the number of items of the class Finished. Without it, those
// items get no grace period.
func (s *pagedStore[T]) SetFinished(now, count int64) {
	s.packer.now = now
	s.packer.finished = count
}

// finishedFit reports whether all finished tasks would fit into two thirds of their memory limit as records.
func (p *packer) finishedFit() bool {
	queue := &p.queues[Finished]
	room := int64(base.DefaultRetainBytes)
	if p.config != nil {
		room = 2 * p.config.Above
	}
	return p.finished > 0 && p.finished*(queue.bytes/max(queue.records, 1)) <= room
}

// recordLimit returns how much memory the records of a queue may take.
func (p *packer) recordLimit(kind queueKind) int64 {
	switch {
	case p.config != nil && p.config.Eager:
		return 0
	case kind == queueKind(Finished):
		return BlockBytes
	case kind == longQueue && p.config == nil:
		return 2 * longBytes
	case kind == longQueue:
		return max(2*p.config.Above, longBytes)
	case p.config == nil:
		return recentBytes / p.divisor
	}
	return min(max(p.config.Above/2, packBytes), recentBytes) / p.divisor
}

// packDownTo packs the oldest records of a queue until it weighs at most this many bytes.
func (s *pagedStore[T]) packDownTo(kind queueKind, bytes int64) {
	for s.packer.queues[kind].weight() > bytes {
		s.packOldest(kind)
	}
	s.finishBlock()
}

// packOldest takes one entry from a queue, and adds its record to the current block. A long record gets a block of its
// own, which is finished at once.
func (s *pagedStore[T]) packOldest(kind queueKind) {
	id, item := s.dequeue(kind)
	if item == nil {
		return
	}
	w := &s.packer.writer
	payload := s.format.Payload(item)
	if !w.hasRoom(len(payload)) {
		s.finishBlock()
	}
	w.class = s.format.Class(item)
	w.begin(id, payload)
	s.encoder.AppendHead(&w.HeadWriter, item)
	w.end()
	s.summarize(item)
	if kind == longQueue {
		s.finishBlock()
	}
}

// finishBlock turns the writer's content into a block, and replaces the records of its items with locations. A block
// never moves between memory and disk. When memory is short the newest blocks therefore go to disk, and their items are
// needed last.
func (s *pagedStore[T]) finishBlock() {
	packer := s.packer
	w := &packer.writer
	if len(w.items) == 0 {
		return
	}
	class := w.class
	b := packer.toDiskSharing()
	if b == nil && packer.spills(class, packer.usage(class)) {
		b = w.toDisk(packer.config.Keep)
	}
	if b == nil {
		b = w.toMemory()
	}
	b.class = class
	s.keepSummaries(b)
	number := s.addBlock(b)
	for _, it := range w.items {
		p := s.pageFor(it.id)
		item, _ := p.records.take(uint8(it.id))
		s.addLocation(p, it.id, location{number, it.at}, s.format.Outline(item), s.format.IsSimple(item))
	}
	w.reset()
}

// usage returns the bytes that decide whether the next block of a class goes to disk. For finished tasks, those on disk count
// too. Once they do not all fit, the few in memory would save little, because local snapshots write them anyway.
func (p *packer) usage(class Class) int64 {
	if class == Finished {
		return p.blockBytes[class] + p.summaryBytes
	}
	return p.inMemory[class]
}

// spills reports whether blocks of a class go to disk once they take so many bytes in memory.
func (p *packer) spills(class Class, bytes int64) bool {
	return p.config != nil && p.config.Keep != nil && bytes >= p.config.Above/p.divisor*memoryFactors[class]
}

// addBlock registers a new block and returns its number. The caller must add locations that point into it.
func (s *pagedStore[T]) addBlock(b *block) uint32 {
	packer := s.packer
	packer.inMemory[b.class] += b.memory()
	packer.blockBytes[b.class] += int64(b.size)
	last := len(packer.unused) - 1
	if last < 0 {
		s.blocks = append(s.blocks, b)
		return uint32(len(s.blocks) - 1)
	}
	number := packer.unused[last]
	packer.unused = packer.unused[:last]
	s.blocks[number] = b
	return number
}

// addLocation records where an item is packed, with its outline, and counts it as live in its block.
func (s *pagedStore[T]) addLocation(p *page[T], id uint64, at location, outline any, simple bool) {
	if outline != nil {
		at.at |= s.packer.outlines.Acquire(outline, maxOutlines) * BlockBytes
	}
	if simple {
		at.at |= simpleBit
	}
	p.locations.set(uint8(id), at)
	s.blocks[at.block].live++
}

// dropLocation removes the location of an ID, and reports whether it had one. A block is freed when its last location
// is removed.
func (s *pagedStore[T]) dropLocation(p *page[T], id uint64) bool {
	at, ok := p.locations.take(uint8(id))
	if !ok {
		return false
	}
	s.cache.forget(id)
	packer := s.packer
	b := s.blocks[at.block]
	packer.outlines.Release(at.outline())
	b.live--
	switch b.live {
	case 0:
		packer.inMemory[b.class] -= b.memory()
		packer.blockBytes[b.class] -= int64(b.size)
		packer.unused = append(packer.unused, at.block)
		s.blocks[at.block] = nil
		s.sharedReader.forget(b)
		s.releaseSummaries(b)
	case b.items / 2:
		packer.sparse = append(packer.sparse, at.block)
	}
	return true
}

// mustRead reports an error to Config.Lost and then panics. A copy of a store, whose packer is nil, only panics.
func (p *packer) mustRead(err error) {
	if err == nil {
		return
	}
	lost := &SpillError{err}
	if p != nil && p.config != nil && p.config.Lost != nil {
		p.config.Lost(lost)
	}
	panic(lost)
}
