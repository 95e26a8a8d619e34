package packed

// packQueueID identifies one of the queues in which items wait to be packed into blocks. Each Class
// has its own queue, whose ID is the number of that Class.
type packQueueID uint8

const (
	// manyPartItemQueue is the queue in which items with many parts, such as workflows with many
	// child tasks (see Format.IsLong), wait to be packed. It holds both waiting and finished items.
	manyPartItemQueue = packQueueID(NumClasses)
	numPackQueues     = manyPartItemQueue + 1
)

// staleQueueEntryBytes is the memory that packQueue.reclaimableBytes counts for an entry whose item
// has been deleted or has moved to another queue. Counting such entries towards the memory limit
// keeps them from piling up.
const staleQueueEntryBytes = 256

// packQueue lists items that are stored as Go values, and that wait to be packed into blocks.
type packQueue struct {
	fifo         []packQueueEntry // fifo has the queue's entries, oldest first. Each queued item has at least one entry.
	backingArray []packQueueEntry // the backing array of fifo

	itemCount       int64
	itemMemoryBytes int64 // the total Format.MemorySize of the queued items
}

// packQueueEntry is the ID of an item in a packQueue, with the time at which it was added.
type packQueueEntry struct {
	id      uint64
	addedAt int64
}

// reclaimableBytes returns the memory that would be freed if all items in the queue were packed
// into blocks. It includes an estimate for the entries whose items are no longer in the queue.
func (q *packQueue) reclaimableBytes() int64 {
	return q.itemMemoryBytes + staleQueueEntryBytes*(int64(len(q.fifo))-q.itemCount)
}

// add appends an entry. It reuses the space of the entries that were removed from the front of the
// queue.
func (q *packQueue) add(entry packQueueEntry) {
	if n := len(q.fifo); n == cap(q.fifo) {
		if len(q.backingArray) <= n*3/2 || len(q.backingArray) > 8*(n+BlockItems) {
			q.backingArray = make([]packQueueEntry, 2*(n+1))
		}
		q.fifo = q.backingArray[:copy(q.backingArray, q.fifo)]
	}
	q.fifo = append(q.fifo, entry)
}

// choosePackQueue returns the queue in which an item should wait to be packed into a block, and the
// item's size in memory. The size is 0 if the item cannot be packed.
func (s *itemStore[T]) choosePackQueue(item *T) (packQueueID, int64) {
	size := int64(s.format.MemorySize(item))
	switch {
	case size == 0:
		return 0, 0
	case s.format.IsLong(item):
		return manyPartItemQueue, size
	}
	return packQueueID(s.format.Class(item)), size
}

// enqueueForPacking adds an item that was just stored to the queue of items that wait to be packed.
// If an earlier version of the item still has an entry there, that entry is reused, and the item is
// flagged as changed. dequeueForPacking then moves it to the back of the queue instead of packing
// it.
func (s *itemStore[T]) enqueueForPacking(p *page[T], id uint64, item *T) {
	kind, size := s.choosePackQueue(item)
	if size == 0 {
		return
	}
	queue := &s.packing.packQueues[kind]
	queue.itemCount++
	queue.itemMemoryBytes += size
	if p.idsInPackQueue[kind].has(uint8(id)) {
		p.changedSinceQueued.set(uint8(id))
		return
	}
	p.changedSinceQueued.clear(uint8(id))
	p.idsInPackQueue[kind].set(uint8(id))
	queue.add(packQueueEntry{id, s.packing.lastReportedTime})
}

// subtractFromPackQueueTotals updates the item count and the memory total of a packQueue after one
// of its items was replaced or deleted. The item's entry stays in the queue.
func (s *itemStore[T]) subtractFromPackQueueTotals(item *T) {
	if kind, size := s.choosePackQueue(item); size > 0 {
		s.packing.packQueues[kind].itemCount--
		s.packing.packQueues[kind].itemMemoryBytes -= size
	}
}

// dequeueForPacking removes the oldest entry from a packQueue, and returns the entry's item if that
// item should be packed into a block now. An item that has changed since it was queued moves to the
// back of the queue instead, because it will probably change again.
func (s *itemStore[T]) dequeueForPacking(kind packQueueID) (id uint64, item *T) {
	queue := &s.packing.packQueues[kind]
	id = queue.fifo[0].id
	queue.fifo = queue.fifo[1:]
	i, ok := s.findPage(id >> pageIDBits)
	if !ok || !s.pages[i].idsInPackQueue[kind].has(uint8(id)) {
		return id, nil
	}
	p := s.writablePage(i)
	p.idsInPackQueue[kind].clear(uint8(id))
	item, ok = p.unpackedItems.get(uint8(id))
	if !ok {
		return id, nil
	}
	currentKind, size := s.choosePackQueue(item)
	if currentKind != kind || size == 0 {
		return id, nil
	}
	queue.itemCount--
	queue.itemMemoryBytes -= size
	if p.changedSinceQueued.has(uint8(id)) {
		s.enqueueForPacking(p, id, item)
		return id, nil
	}
	return id, item
}
