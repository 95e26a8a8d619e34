package fsm

import (
	"iter"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// requestTable holds the request ids, which the API calls idempotency keys. It numbers them in
// creation order. The numbers are local to this master, and no result depends on them.
type requestTable struct {
	packed.Store[requestRecord]
	lastNumber uint64
	byID       index.HashTable // request numbers, by the hash of the request id

	groups map[string]*requestGroup // keyed by requestRecord.queue; no group is empty
	// groupsByExpiryTime lists the queues that have an idempotency key that may expire, ordered by
	// their next expiry time.
	groupsByExpiryTime ordered.Set[namedDeadline]
}

// requestGroup indexes the idempotency keys of one queue. These keys are all kept for the same
// time, so they expire in creation order, and only the oldest needs a deadline.
type requestGroup struct {
	keyCount int

	// expirableKeyNumbers holds the sequence numbers of the idempotency keys that may be dropped
	// once they are old enough. It omits the keys that already have their own deadline in
	// Machine.namedDeadlines.
	expirableKeyNumbers index.IDList
	// oldestExpirableKey is the oldest idempotency key in expirableKeyNumbers, or nil.
	oldestExpirableKey *requestRecord
	// idempotencyWindow is how long the queue keeps an idempotency key. It is valid only while
	// oldestExpirableKey is set.
	idempotencyWindow int64
	// nextExpiryTime is the time at which oldestExpirableKey expires, or 0 for never.
	nextExpiryTime int64
}

func newRequestTable() requestTable {
	return requestTable{
		Store:              packed.New[requestRecord](requestFormat{}, requestMemoryDivisor),
		groups:             make(map[string]*requestGroup),
		groupsByExpiryTime: newNamedDeadlineSet(),
	}
}

// requestMemoryDivisor sets the memory limit for request ids, as a fraction of the limit for tasks.
const requestMemoryDivisor = 4

// withID yields the requests with this id, in all scopes. Their order differs between masters.
func (x *requestTable) withID(id string) iter.Seq[*requestRecord] {
	return func(yield func(*requestRecord) bool) {
		for number := range x.byID.Find(x.byID.HashKey(id)) {
			// r can be nil while a snapshot is read, because byID is loaded from the index cache before
			// the records that it refers to.
			if r := x.Head(number); r != nil && r.id == id && !yield(r) {
				return
			}
		}
	}
}

// get returns the request with this id in its scope, or nil. An id that is stored without a scope is
// stored only once.
func (x *requestTable) get(id scopedRequestID) *requestRecord {
	for r := range x.withID(id.id) {
		if r.scope == id.scope || r.scope == 0 {
			return r
		}
	}
	return nil
}

// ofTask returns the request with this id that refers to a task, or nil.
func (x *requestTable) ofTask(id string, task uint64) *requestRecord {
	for r := range x.withID(id) {
		if r.task == task {
			return r
		}
	}
	return nil
}

// add numbers and stores a request, which must not be older than any other.
func (x *requestTable) add(r *requestRecord) {
	r.localSeq = x.lastNumber + 1
	x.Set(r.localSeq, r)
	x.addToIndexes(r)
}

func (x *requestTable) addToIndexes(r *requestRecord) {
	x.lastNumber = r.localSeq
	x.byID.Add(x.byID.HashKey(r.id), r.localSeq)
	g := x.groups[r.queue]
	if g == nil {
		g = new(requestGroup)
		x.groups[r.queue] = g
	}
	g.keyCount++
}

// remove removes the record of an idempotency key. If the key's expiry is scheduled, the caller
// must first call cancelKeyExpiry.
func (x *requestTable) remove(r *requestRecord) {
	x.byID.Remove(x.byID.HashKey(r.id), r.localSeq)
	x.Delete(r.localSeq)
	g := x.groups[r.queue]
	g.keyCount--
	if g.keyCount == 0 {
		delete(x.groups, r.queue)
	}
}

// countInQueue returns the number of requests that use a queue's idempotency window.
func (x *requestTable) countInQueue(queue string) int {
	if g := x.groups[queue]; g != nil {
		return g.keyCount
	}
	return 0
}

// scheduleKeyExpiry makes the idempotency key r expire once it is older than window, which must be
// the idempotency window of its queue.
func (x *requestTable) scheduleKeyExpiry(r *requestRecord, window int64) {
	g := x.groups[r.queue]
	g.expirableKeyNumbers.Add(r.localSeq)
	if g.oldestExpirableKey == nil || r.localSeq < g.oldestExpirableKey.localSeq {
		g.oldestExpirableKey = r
		g.idempotencyWindow = window
		x.updateGroupExpiryTime(r.queue, g)
	}
}

// cancelKeyExpiry keeps the idempotency key r from expiring. Its expiry need not have been
// scheduled.
func (x *requestTable) cancelKeyExpiry(r *requestRecord) {
	g := x.groups[r.queue]
	g.expirableKeyNumbers.Remove(r.localSeq)
	if g.oldestExpirableKey != nil && r.localSeq == g.oldestExpirableKey.localSeq {
		x.updateOldestExpirableKey(r.queue, g)
	}
}

// updateOldestExpirableKey finds the queue's next idempotency key to expire, and updates the
// queue's expiry time. Call it after g.expirableKeyNumbers has changed.
func (x *requestTable) updateOldestExpirableKey(queue string, g *requestGroup) {
	g.oldestExpirableKey = nil
	if number, ok := g.expirableKeyNumbers.First(); ok {
		g.oldestExpirableKey = x.Head(number)
	}
	x.updateGroupExpiryTime(queue, g)
}

// setWindow changes a queue's idempotency window, which is the age at which its request ids can
// expire. It takes constant time.
func (x *requestTable) setWindow(queue string, window int64) {
	if g := x.groups[queue]; g != nil {
		g.idempotencyWindow = window
		x.updateGroupExpiryTime(queue, g)
	}
}

// updateGroupExpiryTime recomputes when the next idempotency key of a queue expires, and updates
// groupsByExpiryTime.
func (x *requestTable) updateGroupExpiryTime(queue string, g *requestGroup) {
	oldDue := g.nextExpiryTime
	g.nextExpiryTime = 0
	if g.oldestExpirableKey != nil {
		g.nextExpiryTime = g.oldestExpirableKey.expiry(g.idempotencyWindow)
	}
	updateNamedDeadline(x.groupsByExpiryTime, dueIdempotencyKeyExpiry, queue, oldDue, g.nextExpiryTime)
}

// nextDeadline returns the earliest time at which a request expires, or 0 if none is set to expire.
func (x *requestTable) nextDeadline() int64 {
	it, _ := x.groupsByExpiryTime.Min()
	return it.at
}

// nextToExpire returns the request that expires at nextDeadline. It must not be called if
// nextDeadline returns 0.
func (x *requestTable) nextToExpire() *requestRecord {
	it, _ := x.groupsByExpiryTime.Min()
	return x.groups[it.name].oldestExpirableKey
}

// requestFormat implements packed.Format for requests.
type requestFormat struct{}

func (requestFormat) MemorySize(r *requestRecord) int   { return 112 + len(r.id) }
func (requestFormat) IsLong(*requestRecord) bool        { return false }
func (requestFormat) Class(*requestRecord) packed.Class { return packed.Waiting }
func (requestFormat) IsSimple(*requestRecord) bool      { return true }
func (requestFormat) ApplyMark(*requestRecord)          {}
func (requestFormat) Outline(*requestRecord) any        { return nil }
func (requestFormat) Payload(*requestRecord) []byte     { return nil }

func (f requestFormat) NewEncoder() packed.Encoder[requestRecord] { return f }
func (f requestFormat) NewDecoder() packed.Decoder[requestRecord] { return f }

func (requestFormat) AppendHead(w *packed.HeadWriter, r *requestRecord) {
	w.String(r.id)
	w.Uvarint(r.task)
	w.Uint64(r.digest)
	w.Uint64(uint64(r.createdAt))
	w.Uvarint(r.creatorToken)
	// The last two fields are optional, because records of older feature levels have none.
	if r.queue != "" || r.scope != 0 {
		w.String(r.queue)
	}
	if r.scope != 0 {
		w.Uint64(r.scope)
	}
}

func (requestFormat) Decode(number uint64, head, _ []byte, _ int) *requestRecord {
	c := packed.NewHeadReader(head)
	r := &requestRecord{localSeq: number, id: c.String(""), task: c.Uvarint(), digest: c.Uint64(), createdAt: int64(c.Uint64()), creatorToken: c.Uvarint()}
	if len(c.Rest()) > 0 {
		r.queue = c.String("")
	}
	if len(c.Rest()) > 0 {
		r.scope = c.Uint64()
	}
	if !c.Done() {
		return nil
	}
	return r
}
