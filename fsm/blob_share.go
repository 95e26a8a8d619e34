package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Every blob is charged to each queue whose tasks name it, once. While no task does, it is charged to the queue that it
// was uploaded for. From level 6 on, a queue's share is the limit less four fifths of what the other queues hold (S52).
//
// A queue by itself can thus use the whole limit, and still leaves a fifth of it to the next queue, which leaves a fifth of
// that to a third. Together they stay below the limit and a quarter.

// blobAccount is what one queue is charged. It is an index.
type blobAccount struct {
	bytes     int64
	refCounts map[string]int // reference → how often the queue's tasks and staged tasks name it
}

// blobCharge is a queue's place among all accounts.
type blobCharge struct {
	bytes int64
	queue string
}

func (a blobCharge) isLarger(b blobCharge) bool {
	return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.queue, b.queue)) < 0
}

// blobAccounts has an account for each queue that is charged anything.
type blobAccounts struct {
	byQueue map[string]*blobAccount
	bySize  ordered.Set[blobCharge] // the largest first
}

func newBlobAccounts() blobAccounts {
	return blobAccounts{make(map[string]*blobAccount), ordered.NewSet(blobCharge.isLarger)}
}

// ensureAccount returns a queue's account, which it opens if necessary.
func (x *blobAccounts) ensureAccount(queue string) *blobAccount {
	if x.byQueue[queue] == nil {
		x.byQueue[queue] = &blobAccount{refCounts: make(map[string]int)}
	}
	return x.byQueue[queue]
}

// chargedBytes returns how many bytes a queue is charged.
func (x *blobAccounts) chargedBytes(queue string) int64 {
	if a := x.byQueue[queue]; a != nil {
		return a.bytes
	}
	return 0
}

// charge adds bytes, which may be negative, to a queue's account.
func (x *blobAccounts) charge(queue string, bytes int64) {
	a := x.ensureAccount(queue)
	x.bySize.Delete(blobCharge{a.bytes, queue})
	a.bytes += bytes
	if a.bytes != 0 {
		x.bySize.Set(blobCharge{a.bytes, queue})
	} else {
		delete(x.byQueue, queue)
	}
}

// addRef changes how often a queue's tasks name a blob.
func (x *blobAccounts) addRef(queue, ref string, n int) {
	counts := x.ensureAccount(queue).refCounts
	before := counts[ref]
	counts[ref] += n
	switch size := chargedBlobBytes(uint32(record.BlobSize(ref))); {
	case before == 0:
		x.charge(queue, size)
	case counts[ref] == 0:
		delete(counts, ref)
		x.charge(queue, -size)
	}
}

// chargeUnreferenced adds (1) or removes (-1) the charge for a blob, which may be nil, that no task names. Uploads from before
// level 6 have no queue.
func (x *blobTable) chargeUnreferenced(b *fsmpb.BlobRecord, sign int64) {
	if b.GetQueue() != "" && x.refCounts[b.Blob] == 0 {
		x.accounts.charge(b.Queue, sign*chargedBlobBytes(b.Size))
	}
}

// limitBytes returns the cluster's limit for blobs.
func (x *blobTable) limitBytes() int64 { return int64(min(cmp.Or(x.limit, DefaultBlobBytes), 1<<62)) }

// shareBytes returns how many bytes a queue's producers can fill. It can be negative.
func (x *blobTable) shareBytes(queue string) int64 {
	limit := x.limitBytes()
	others := x.usedBytes - x.accounts.chargedBytes(queue)
	if base.Mutated("S52") {
		return limit - others
	}
	for other := range x.accounts.bySize.Scan { // results can take a queue beyond the limit, but not at others' expense
		if other.bytes <= limit {
			break
		}
		if other.queue != queue {
			others -= other.bytes - limit
		}
	}
	return limit - max(others, 0)*4/5
}

// fitsShare reports whether a queue's producers can add so many bytes.
func (x *blobTable) fitsShare(queue string, bytes int64) bool {
	return x.accounts.chargedBytes(queue)+bytes <= x.shareBytes(queue)
}

// fitsReserve reports whether a queue's attempts can add so many bytes without slowing it down. They get a quarter of the
// limit more than its producers, so that a full backlog drains at full speed.
func (x *blobTable) fitsReserve(queue string, bytes int64) bool {
	total := x.accounts.chargedBytes(queue) + bytes
	return total == 0 || total <= x.shareBytes(queue)+x.limitBytes()/4
}
