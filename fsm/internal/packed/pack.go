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

const (
	// recentBytes is how much memory the records of waiting tasks take at most before the oldest are packed.
	recentBytes = 16 << 20
	// packBytes is how much of that is packed at a time.
	packBytes = 1 << 20
	// finishedGrace is how long finished tasks stay records if they all fit.
	finishedGrace = 5 * base.Second
	// sparseBlocks is how many blocks may be half empty before one is compacted. Those that queues are
	// working through will be empty before it is their turn.
	sparseBlocks = 64
	// compactedAtOnce bounds what compaction adds to the time of one entry.
	compactedAtOnce = 16
)

// inMemoryShares is how many times Config.Above the blocks of a class may take in memory. What one queue
// retains by default fits, so a busy queue does not write each task to disk only to remove it.
var inMemoryShares = [Classes]int64{Waiting: 1, Finished: 3}

// packer holds the state for packing and compaction, which read-only copies of a store do not need.
type packer struct {
	accesses int // see Store.Accesses

	config  *Config // nil: all blocks stay in memory
	divisor int64   // the store gets this fraction of recentBytes and of Config.Above

	now, finished int64 // see Store.SetFinished

	queues   [Classes]packQueue
	inMemory [Classes]int64 // bytes of blocks
	unused   []uint32       // block numbers that can be reused
	sparse   []uint32       // blocks that have become half empty, oldest first

	outlines outlineTable // see mark.go

	shares  bool                   // see Store.SharePayloads
	origins map[uint64]extentRange // by id: where the payloads of records were on disk
	scratch []byte

	writer    blockWriter
	exclusive bool // see Store.SetExclusive
}

// packQueue lists the records of one class that are not packed yet.
type packQueue struct {
	all   []queuedRecord // oldest first; each id once
	bytes int64
	array []queuedRecord // the backing array of all
}

// add appends a record. It reuses the memory of those that have left the front of the queue.
func (c *packQueue) add(one queuedRecord) {
	if n := len(c.all); n == cap(c.all) {
		if len(c.array) <= n*3/2 || len(c.array) > 8*(n+BlockItems) {
			c.array = make([]queuedRecord, 2*(n+1))
		}
		c.all = c.array[:copy(c.array, c.all)]
	}
	c.all = append(c.all, one)
	c.bytes = c.bytes + one.bytes
}

// queuedRecord is an entry of a packQueue, with the record's memory size and the time at which it was set.
type queuedRecord struct {
	id        uint64
	bytes, at int64
}

// enqueue adds a record to the queue of its class, unless it is already there or cannot be packed.
func (s *Store[T]) enqueue(p *page[T], id uint64, item *T) {
	class := s.format.Class(item)
	if p.queued[class].has(uint8(id)) {
		return
	}
	if n, c := int64(s.format.MemorySize(item)), &s.packer.queues[class]; n > 0 {
		p.queued[class].set(uint8(id))
		c.add(queuedRecord{id, n, s.packer.now})
	}
}

// PackAndCompact compacts some half-empty blocks, and packs the oldest records if records take too much memory. No item
// changes its value.
func (s *Store[T]) PackAndCompact() {
	k := s.packer
	for n := 0; n < compactedAtOnce && len(k.sparse) > sparseBlocks; k.sparse = k.sparse[1:] {
		if b := s.blocks[k.sparse[0]]; b != nil && 2*b.live <= b.items {
			k.mustRead(s.compact(k.sparse[0]))
			n++
		}
	}
	for class := range Classes {
		switch c, most := &k.queues[class], k.recordLimit(class); {
		case c.bytes <= most:
		case class != Finished:
			s.packDownTo(class, max(most-packBytes/k.divisor, 0))
		case !k.finishedFit():
			s.packDownTo(class, max(c.bytes-recentBytes, 0))
		default:
			for c.bytes > most && c.all[0].at < k.now-finishedGrace {
				s.packDownTo(class, max(c.bytes-packBytes, 0))
			}
		}
	}
}

// PackAll packs all records of a class that can be packed.
func (s *Store[T]) PackAll(class Class) { s.packDownTo(class, 0) }

// SetFinished gives PackAndCompact the current time and the number of items of the class Finished. Without it, those
// items get no grace period.
func (s *Store[T]) SetFinished(now, count int64) {
	s.packer.now = now
	s.packer.finished = count
}

// finishedFit reports whether all finished tasks would fit into two thirds of their memory as records.
func (k *packer) finishedFit() bool {
	c, room := &k.queues[Finished], int64(base.DefaultRetainBytes)
	if k.config != nil {
		room = 2 * k.config.Above
	}
	return k.finished > 0 && k.finished*(c.bytes/int64(len(c.all))) <= room
}

// recordLimit returns how much memory the records of a class may take.
func (k *packer) recordLimit(class Class) int64 {
	switch {
	case k.config != nil && k.config.Eager:
		return 0
	case class == Finished:
		return BlockBytes
	case k.config == nil:
		return recentBytes / k.divisor
	}
	return min(max(k.config.Above/2, packBytes), recentBytes) / k.divisor
}

// packDownTo packs the oldest records of a class until the remaining ones take at most this many bytes.
func (s *Store[T]) packDownTo(class Class, bytes int64) {
	c, w := &s.packer.queues[class], &s.packer.writer
	for ; c.bytes > bytes; c.all = c.all[1:] {
		id := c.all[0].id
		c.bytes -= c.all[0].bytes
		i, ok := s.findPage(id >> idBits)
		if !ok || !s.pages[i].queued[class].has(uint8(id)) {
			continue
		}
		p := s.writablePage(i)
		p.queued[class].clear(uint8(id))
		item, ok := p.records.get(uint8(id))
		if !ok || s.format.Class(item) != class || s.format.MemorySize(item) == 0 {
			continue
		}
		payload := s.format.Payload(item)
		if !w.hasRoom(len(payload)) {
			s.finishBlock(class)
		}
		w.begin(id, payload)
		s.encoder.AppendHead(&w.HeadWriter, item)
		w.end()
	}
	s.finishBlock(class)
}

// finishBlock turns the writer's content into a block, and replaces the records of its items with locations. A block
// never moves between memory and disk. When memory is short the newest blocks therefore go to disk, and their items are
// needed last.
func (s *Store[T]) finishBlock(class Class) {
	k := s.packer
	w := &k.writer
	if len(w.items) == 0 {
		return
	}
	b := k.toDiskSharing()
	if b == nil && k.spills(class, k.inMemory[class]) {
		b = w.toDisk(k.config.Keep)
	}
	if b == nil {
		b = w.toMemory()
	}
	b.class = class
	number := s.addBlock(b)
	for _, it := range w.items {
		p := s.pageFor(it.id)
		item, _ := p.records.take(uint8(it.id))
		s.addLocation(p, it.id, location{number, it.at}, item)
	}
	w.reset()
}

// spills reports whether blocks of a class go to disk once they take so many bytes in memory.
func (k *packer) spills(class Class, bytes int64) bool {
	return k.config != nil && k.config.Keep != nil && bytes >= k.config.Above/k.divisor*inMemoryShares[class]
}

// addBlock registers a new block and returns its number. The caller must add locations that point into it.
func (s *Store[T]) addBlock(b *block) uint32 {
	k := s.packer
	k.inMemory[b.class] += b.memory()
	last := len(k.unused) - 1
	if last < 0 {
		s.blocks = append(s.blocks, b)
		return uint32(len(s.blocks) - 1)
	}
	number := k.unused[last]
	k.unused = k.unused[:last]
	s.blocks[number] = b
	return number
}

func (s *Store[T]) addLocation(p *page[T], id uint64, at location, item *T) {
	if o := s.format.Outline(item); o != nil {
		at.at |= s.packer.outlines.acquire(o) * BlockBytes
	}
	p.locations.set(uint8(id), at)
	s.blocks[at.block].live++
}

// dropLocation removes the location of an ID, and reports whether it had one. A block is freed when its last location
// is removed.
func (s *Store[T]) dropLocation(p *page[T], id uint64) bool {
	at, ok := p.locations.take(uint8(id))
	if !ok {
		return false
	}
	k, b := s.packer, s.blocks[at.block]
	k.outlines.release(at.outline())
	b.live--
	switch b.live {
	case 0:
		k.inMemory[b.class] -= b.memory()
		k.unused = append(k.unused, at.block)
		s.blocks[at.block] = nil
		s.sharedReader.forget(b)
	case b.items / 2:
		k.sparse = append(k.sparse, at.block)
	}
	return true
}

// mustRead reports an error to Config.Lost and then panics. A copy of a store, whose k is nil, only panics.
func (k *packer) mustRead(err error) {
	if err == nil {
		return
	}
	lost := &SpillError{err}
	if k != nil && k.config != nil && k.config.Lost != nil {
		k.config.Lost(lost)
	}
	panic(lost)
}
