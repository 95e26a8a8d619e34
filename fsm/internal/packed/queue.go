package packed

// queueKind identifies the queue in which a record waits to be packed. Each Class converts to a
// queueKind.
type queueKind uint8

const (
	// longRecordQueue is the queue for the items with many parts (see Format.IsLong), whatever
	// their class.
	longRecordQueue = queueKind(NumClasses)
	numQueueKinds   = longRecordQueue + 1
)

// staleQueueEntryBytes is the memory that packQueue.weight counts for an entry whose item has been
// deleted or has moved to another queue. Counting such entries towards the memory limit keeps them
// from piling up.
const staleQueueEntryBytes = 256

// packQueue lists the records that wait to be packed.
type packQueue struct {
	fifo         []queuedRecord // oldest first; at least one entry for each record
	backingArray []queuedRecord // the backing array of fifo

	records int64
	bytes   int64 // the sum of the records' current Format.MemorySize
}

// queuedRecord is an entry of a packQueue, with the time at which it was added.
type queuedRecord struct {
	id      uint64
	addedAt int64
}

// weight returns the memory that would be freed if all items in the queue were packed into blocks.
func (q *packQueue) weight() int64 {
	return q.bytes + staleQueueEntryBytes*(int64(len(q.fifo))-q.records)
}

// add appends an entry. It reuses the space of the entries that were removed from the front of the
// queue.
func (q *packQueue) add(entry queuedRecord) {
	if n := len(q.fifo); n == cap(q.fifo) {
		if len(q.backingArray) <= n*3/2 || len(q.backingArray) > 8*(n+BlockItems) {
			q.backingArray = make([]queuedRecord, 2*(n+1))
		}
		q.fifo = q.backingArray[:copy(q.backingArray, q.fifo)]
	}
	q.fifo = append(q.fifo, entry)
}

// classifyRecord returns the queue that a record belongs in, and the record's size. The size is 0
// if the record cannot be packed.
func (s *pagedStore[T]) classifyRecord(item *T) (queueKind, int64) {
	size := int64(s.format.MemorySize(item))
	switch {
	case size == 0:
		return 0, 0
	case s.format.IsLong(item):
		return longRecordQueue, size
	}
	return queueKind(s.format.Class(item)), size
}

// enqueueForPacking adds an item that was just stored to the queue of items that wait to be packed.
// If an earlier version of the item still has an entry there, that entry is reused, and the item is
// flagged as changed. dequeueForPacking then moves it to the back of the queue instead of packing
// it.
func (s *pagedStore[T]) enqueueForPacking(p *page[T], id uint64, item *T) {
	kind, size := s.classifyRecord(item)
	if size == 0 {
		return
	}
	queue := &s.packer.queues[kind]
	queue.records++
	queue.bytes += size
	if p.queued[kind].has(uint8(id)) {
		p.changed.set(uint8(id))
		return
	}
	p.changed.clear(uint8(id))
	p.queued[kind].set(uint8(id))
	queue.add(queuedRecord{id, s.packer.now})
}

// subtractFromQueue subtracts a replaced or deleted item from the count and size of its packQueue.
// It does not remove the item's entry from the queue's FIFO.
func (s *pagedStore[T]) subtractFromQueue(item *T) {
	if kind, size := s.classifyRecord(item); size > 0 {
		s.packer.queues[kind].records--
		s.packer.queues[kind].bytes -= size
	}
}

// dequeueForPacking removes the oldest entry of a queue, and returns the entry's record if it should be
// packed now. A record that has changed since its entry was added moves to the back instead,
// because it will probably change again.
func (s *pagedStore[T]) dequeueForPacking(kind queueKind) (id uint64, item *T) {
	queue := &s.packer.queues[kind]
	id = queue.fifo[0].id
	queue.fifo = queue.fifo[1:]
	i, ok := s.findPage(id >> pageIDBits)
	if !ok || !s.pages[i].queued[kind].has(uint8(id)) {
		return id, nil
	}
	p := s.writablePage(i)
	p.queued[kind].clear(uint8(id))
	item, ok = p.records.get(uint8(id))
	if !ok {
		return id, nil
	}
	currentKind, size := s.classifyRecord(item)
	if currentKind != kind || size == 0 {
		return id, nil
	}
	queue.records--
	queue.bytes -= size
	if p.changed.has(uint8(id)) {
		s.enqueueForPacking(p, id, item)
		return id, nil
	}
	return id, item
}
