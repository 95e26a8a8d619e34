package packed

// queueKind says in which queue a record waits to be packed. Each Class is a queueKind.
type queueKind uint8

const (
	longQueue  = queueKind(NumClasses) // the records of all classes for which Format.IsLong holds
	queueKinds = longQueue + 1
)

// staleEntryBytes is the weight of an entry whose record has left its queue. It bounds the number of such entries.
const staleEntryBytes = 256

// packQueue lists the records that wait to be packed.
type packQueue struct {
	all   []queuedRecord // oldest first; at least one entry for each record
	array []queuedRecord // the backing array of all

	records int64
	bytes   int64 // the sum of the records' present Format.MemorySize
}

// queuedRecord is an entry of a packQueue, with the time at which it was added.
type queuedRecord struct {
	id uint64
	at int64
}

// weight returns the memory that packing the whole queue would free.
func (q *packQueue) weight() int64 { return q.bytes + staleEntryBytes*(int64(len(q.all))-q.records) }

// add appends an entry. It reuses the memory of those that have left the front of the queue.
func (q *packQueue) add(one queuedRecord) {
	if n := len(q.all); n == cap(q.all) {
		if len(q.array) <= n*3/2 || len(q.array) > 8*(n+BlockItems) {
			q.array = make([]queuedRecord, 2*(n+1))
		}
		q.all = q.array[:copy(q.array, q.all)]
	}
	q.all = append(q.all, one)
}

// weigh returns the queue and the size of a record. The size is 0 if the record cannot be packed.
func (s *pagedStore[T]) weigh(item *T) (queueKind, int64) {
	size := int64(s.format.MemorySize(item))
	switch {
	case size == 0:
		return 0, 0
	case s.format.IsLong(item):
		return longQueue, size
	}
	return queueKind(s.format.Class(item)), size
}

// enqueue counts a new record in its queue. If an earlier version has an entry there, the record gets a second turn.
func (s *pagedStore[T]) enqueue(p *page[T], id uint64, item *T) {
	kind, size := s.weigh(item)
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

// uncount undoes the counting of enqueue for a record that is replaced or deleted.
func (s *pagedStore[T]) uncount(item *T) {
	if kind, size := s.weigh(item); size > 0 {
		s.packer.queues[kind].records--
		s.packer.queues[kind].bytes -= size
	}
}

// dequeue removes the oldest entry of a queue, and returns its record if that is to be packed now. A record that has
// changed since its entry was added goes to the back instead, because it will probably change again.
func (s *pagedStore[T]) dequeue(kind queueKind) (id uint64, item *T) {
	queue := &s.packer.queues[kind]
	id = queue.all[0].id
	queue.all = queue.all[1:]
	i, ok := s.findPage(id >> idBits)
	if !ok || !s.pages[i].queued[kind].has(uint8(id)) {
		return id, nil
	}
	p := s.writablePage(i)
	p.queued[kind].clear(uint8(id))
	item, ok = p.records.get(uint8(id))
	if !ok {
		return id, nil
	}
	present, size := s.weigh(item)
	if present != kind || size == 0 {
		return id, nil
	}
	queue.records--
	queue.bytes -= size
	if p.changed.has(uint8(id)) {
		s.enqueue(p, id, item)
		return id, nil
	}
	return id, item
}
