package fsm

// Records are what the garbage collector has to visit, and several times the size of their bytes. So a
// store keeps only the latest changes as records: a task that starts and ends at once is not packed on
// its way. Older ones are packed in the order in which they changed, which is roughly the order in which
// they will go, so most blocks become empty by themselves. The others are compacted. A task that has
// finished will hardly change again, and is packed while the processor's cache still has it, unless all
// finished tasks fit into memory as records: then retention may remove it before packing would pay.

const (
	// recentBytes is how much memory the records of waiting tasks take at most before the oldest are packed.
	recentBytes = 16 << 20
	// packBytes is how much of that is packed at a time.
	packBytes = 1 << 20
	// finishedGrace is how long finished tasks stay records if they all fit.
	finishedGrace = 5 * Second
	// sparseBlocks is how many blocks may be half empty before one is compacted. Those that queues are
	// working through will be empty before it is their turn.
	sparseBlocks = 64
	// compactedAtOnce bounds what compaction adds to the time of one entry.
	compactedAtOnce = 16
)

// blockClass keeps items apart that do not last equally long.
type blockClass uint8

const (
	waitingBlock  blockClass = iota
	finishedBlock            // tasks that have ended
	blockClasses
)

// inMemoryShares is how many times Spill.Above the blocks of a class may take in memory. What one queue
// retains by default fits, so a busy queue does not write each task to disk only to remove it.
var inMemoryShares = [blockClasses]int64{waitingBlock: 1, finishedBlock: 3}

// packer is the part of a store that its copies do not need.
type packer struct {
	accesses int // reads and writes of items by the entry being applied

	spill *Spill // nil: blocks stay in memory
	part  int64  // the store gets 1/part of recentBytes and of Spill.Above

	now, finished int64 // the table's time, and how many finished tasks it has; 0: unknown

	recent   [blockClasses]changes
	inMemory [blockClasses]int64 // bytes of blocks
	unused   []uint32            // numbers of blocks
	sparse   []uint32            // blocks that have become half empty, oldest first

	outlines outlines // see table_store_mark.go

	shares  bool                  // see table_store_share.go
	origins map[uint64]pieceRange // by id: where the payloads of records were on disk
	scratch []byte

	writer    blockWriter
	reader    blockReader
	exclusive bool // an entry is being applied, so nobody else reads
}

// changes are the records of a class that are not packed yet.
type changes struct {
	all   []change // oldest first; each id once
	bytes int64
	array []change // that all is a part of
}

// add reuses the memory of the changes that have left.
func (c *changes) add(one change) {
	if n := len(c.all); n == cap(c.all) {
		if len(c.array) <= n*3/2 || len(c.array) > 8*(n+blockItems) {
			c.array = make([]change, 2*(n+1))
		}
		c.all = c.array[:copy(c.array, c.all)]
	}
	c.all, c.bytes = append(c.all, one), c.bytes+one.bytes
}

// change is a record that was set, with its weight and the time.
type change struct {
	id        uint64
	bytes, at int64
}

// noteChange has a record packed when newer changes have displaced it.
func (s *store[T, F]) noteChange(p *page[T], id uint64, item *T) {
	var f F
	class := f.class(item)
	if p.recent[class].has(uint8(id)) {
		return
	}
	if n, c := int64(f.weigh(item)), &s.packer.recent[class]; n > 0 {
		p.recent[class].set(uint8(id))
		c.add(change{id, n, s.packer.now})
	}
}

// tidy packs and compacts what is due.
func (s *store[T, F]) tidy() {
	k := s.packer
	for n := 0; n < compactedAtOnce && len(k.sparse) > sparseBlocks; k.sparse = k.sparse[1:] {
		if b := s.blocks[k.sparse[0]]; b != nil && 2*b.live <= b.items {
			k.mustRead(s.compact(k.sparse[0]))
			n++
		}
	}
	for class := range blockClasses {
		switch c, most := &k.recent[class], k.mostRecent(class); {
		case c.bytes <= most:
		case class != finishedBlock:
			s.packDownTo(class, max(most-packBytes/k.part, 0))
		case !k.finishedFit():
			s.packDownTo(class, max(c.bytes-recentBytes, 0))
		default:
			for c.bytes > most && c.all[0].at < k.now-finishedGrace {
				s.packDownTo(class, max(c.bytes-packBytes, 0))
			}
		}
	}
}

// finishedFit reports whether all finished tasks would fit into two thirds of their memory as records.
func (k *packer) finishedFit() bool {
	c, room := &k.recent[finishedBlock], int64(DefaultRetainBytes)
	if k.spill != nil {
		room = 2 * k.spill.Above
	}
	return k.finished > 0 && k.finished*(c.bytes/int64(len(c.all))) <= room
}

// mostRecent returns how much memory the records of a class may take.
func (k *packer) mostRecent(class blockClass) int64 {
	switch {
	case k.spill != nil && k.spill.Eager:
		return 0
	case class == finishedBlock:
		return blockBytes
	case k.spill == nil:
		return recentBytes / k.part
	}
	return min(max(k.spill.Above/2, packBytes), recentBytes) / k.part
}

// packDownTo packs the oldest records of a class until the others take at most so many bytes.
func (s *store[T, F]) packDownTo(class blockClass, bytes int64) {
	var f F
	c, w := &s.packer.recent[class], &s.packer.writer
	for ; c.bytes > bytes; c.all = c.all[1:] {
		id := c.all[0].id
		c.bytes -= c.all[0].bytes
		i, ok := s.find(id >> idBits)
		if !ok || !s.pages[i].recent[class].has(uint8(id)) {
			continue
		}
		p := s.own(i)
		p.recent[class].clear(uint8(id))
		item, ok := p.records.get(uint8(id))
		if !ok || f.class(item) != class || f.weigh(item) == 0 {
			continue
		}
		payload := f.payload(item)
		if !w.hasRoom(len(payload)) {
			s.seal(class)
		}
		w.begin(id, payload)
		f.appendHead(w, item)
		w.end()
	}
	s.seal(class)
}

// seal makes a block of what was written for a class, and replaces those records by rows. A block stays
// where it is put now: while memory is short, the items that are needed last go to disk.
func (s *store[T, F]) seal(class blockClass) {
	k := s.packer
	w := &k.writer
	if len(w.items) == 0 {
		return
	}
	b := k.toDiskSharing()
	if b == nil && k.spills(class, k.inMemory[class]) {
		b = w.toDisk(k.spill.Keep)
	}
	if b == nil {
		b = w.toMemory()
	}
	b.class = class
	number := s.addBlock(b)
	for _, it := range w.items {
		p := s.pageFor(it.id)
		item, _ := p.records.take(uint8(it.id))
		s.addRow(p, it.id, row{number, it.at}, item)
	}
	w.reset()
}

// spills reports whether blocks of a class go to disk once they take so many bytes in memory.
func (k *packer) spills(class blockClass, bytes int64) bool {
	return k.spill != nil && k.spill.Keep != nil && bytes >= k.spill.Above/k.part*inMemoryShares[class]
}

// addBlock returns the number of a new block, which must get rows.
func (s *store[T, F]) addBlock(b *block) uint32 {
	k := s.packer
	k.inMemory[b.class] += b.memory()
	last := len(k.unused) - 1
	if last < 0 {
		s.blocks = append(s.blocks, b)
		return uint32(len(s.blocks) - 1)
	}
	number := k.unused[last]
	k.unused, s.blocks[number] = k.unused[:last], b
	return number
}

func (s *store[T, F]) addRow(p *page[T], id uint64, at row, item *T) {
	var f F
	if o := f.outline(item); o != nil {
		at.at |= s.packer.outlines.acquire(o) * blockBytes
	}
	p.rows.set(uint8(id), at)
	s.blocks[at.block].live++
}

// dropRow removes the row of an id, and reports whether it had one. A block goes with its last row.
func (s *store[T, F]) dropRow(p *page[T], id uint64) bool {
	at, ok := p.rows.take(uint8(id))
	if !ok {
		return false
	}
	k, b := s.packer, s.blocks[at.block]
	k.outlines.release(at.outline())
	switch b.live--; b.live {
	case 0:
		k.inMemory[b.class] -= b.memory()
		k.unused, s.blocks[at.block] = append(k.unused, at.block), nil
		k.reader.forget(b)
	case b.items / 2:
		k.sparse = append(k.sparse, at.block)
	}
	return true
}

// compact makes records again of the items that are left in a block, which goes with that. They are
// packed anew in their turn.
func (s *store[T, F]) compact(number uint32) error {
	k := s.packer
	items, err := k.reader.items(s.blocks[number])
	if err != nil {
		return err
	}
	for _, it := range items {
		i, ok := s.find(it.id >> idBits)
		if !ok {
			continue
		}
		if at, ok := s.pages[i].rows.get(uint8(it.id)); ok && at.block == number && at.offset() == it.at {
			item, err := s.unpack(&k.reader, it.id, at, withPayload)
			if err != nil {
				return err
			}
			s.Set(it.id, item)
		}
	}
	return nil
}

// mustRead ends the table if there is an error. A copy, whose k is nil, only panics.
func (k *packer) mustRead(err error) {
	if err == nil {
		return
	}
	lost := &SpillError{err}
	if k != nil && k.spill != nil && k.spill.Lost != nil {
		k.spill.Lost(lost)
	}
	panic(lost)
}
