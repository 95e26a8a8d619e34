package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A blob is charged once to each queue whose tasks refer to it. While no task refers to it, it is
// charged to the queue that it was uploaded for.
//
// From feature level 6 on, each queue may use only part of the blob storage, called its share. This
// guarantees that no queue takes all the space from another (S52). The share is the cluster's limit
// minus four fifths of the other queues' usage.
//
// A single queue can therefore use the entire limit, and still leaves a fifth of it to the next
// queue, which leaves a fifth of that to a third queue. The total stays below 1.25 times the limit.

// blobAccount holds the blob bytes that are charged to one queue. It is derived from the records.
type blobAccount struct {
	bytes     int64
	refCounts map[string]int // reference → number of uses by the queue's tasks and staged tasks
}

// blobCharge is a queue's key in blobAccounts.bySize.
type blobCharge struct {
	bytes int64
	queue string
}

func (a blobCharge) isLarger(b blobCharge) bool {
	return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.queue, b.queue)) < 0
}

// blobAccounts holds an account for each queue with a nonzero charge.
type blobAccounts struct {
	byQueue map[string]*blobAccount
	bySize  ordered.Set[blobCharge] // the largest first
}

func newBlobAccounts() blobAccounts {
	return blobAccounts{make(map[string]*blobAccount), ordered.NewSet(blobCharge.isLarger)}
}

// ensureAccount returns a queue's account, and creates it if necessary.
func (x *blobAccounts) ensureAccount(queue string) *blobAccount {
	if x.byQueue[queue] == nil {
		x.byQueue[queue] = &blobAccount{refCounts: make(map[string]int)}
	}
	return x.byQueue[queue]
}

// chargedBytes returns how many bytes are charged to a queue.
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

// addRef adds n to a queue's reference count for a blob. The first reference charges the blob to
// the queue, and removing the last reference refunds it.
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

// chargeUnreferenced accounts for a blob that no task refers to. It charges the blob to the queue
// that it was uploaded for if sign is 1, and refunds it if sign is -1. It does nothing if b is nil
// or a task refers to it. Blobs uploaded below feature level 6 have no queue, and are not charged.
func (x *blobTable) chargeUnreferenced(b *fsmpb.BlobRecord, sign int64) {
	if b.GetQueue() != "" && x.refCounts[b.Blob] == 0 {
		x.accounts.charge(b.Queue, sign*chargedBlobBytes(b.Size))
	}
}

// limitBytes returns the cluster's limit for blobs.
func (x *blobTable) limitBytes() int64 {
	return int64(min(cmp.Or(x.configuredLimitBytes, DefaultBlobBytes), 1<<62))
}

// shareBytes returns how many bytes of blob storage a queue may use, given what the other queues
// use. Uploads by producers are rejected above that size. The result can be negative.
func (x *blobTable) shareBytes(queue string) int64 {
	limit := x.limitBytes()
	others := x.usedBytes - x.accounts.chargedBytes(queue)
	if base.Mutated("S52") {
		return limit - others
	}
	// The results of running tasks can take a queue above the cluster's limit. That excess does not
	// reduce the shares of other queues.
	for other := range x.accounts.bySize.Scan {
		if other.bytes <= limit {
			break
		}
		if other.queue != queue {
			others -= other.bytes - limit
		}
	}
	return limit - max(others, 0)*4/5
}

// fitsShare reports whether a queue's producers can add the given number of bytes.
func (x *blobTable) fitsShare(queue string, bytes int64) bool {
	return x.accounts.chargedBytes(queue)+bytes <= x.shareBytes(queue)
}

// fitsLimitForRunningTasks reports whether a queue's running tasks can upload the given number of bytes
// before the queue must start fewer tasks. They may exceed the queue's share of blob storage (see
// shareBytes) by a reserve of a quarter of the cluster's limit. A backlog that fills the share
// therefore still drains at full speed.
func (x *blobTable) fitsLimitForRunningTasks(queue string, bytes int64) bool {
	total := x.accounts.chargedBytes(queue) + bytes
	return total == 0 || total <= x.shareBytes(queue)+x.limitBytes()/4
}
