package rpc

import (
	"maps"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	blockedUploadTTL  = 10 * time.Second // a worker that still waits has tried again by then
	maxBlockedUploads = 10_000
)

// blockedUploads remembers which attempts wait for room, because they look like any other running task in the table.
type blockedUploads struct {
	mu        sync.Mutex
	byFence   map[uint64]blockedUpload
	lastPrune time.Time
}

type blockedUpload struct {
	reason string
	at     time.Time
}

func (u blockedUpload) expired() bool { return time.Since(u.at) > blockedUploadTTL }

// record records the answer to an attempt that has begun an upload.
func (b *blockedUploads) record(fence uint64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if delete(b.byFence, fence); err == nil {
		return
	}
	if time.Since(b.lastPrune) > blockedUploadTTL {
		maps.DeleteFunc(b.byFence, func(_ uint64, u blockedUpload) bool { return u.expired() })
		b.lastPrune = time.Now()
	}
	if errReason := errorReason(err); (errReason == reason.BlobsFull || errReason == reason.DiskLow) && len(b.byFence) < maxBlockedUploads {
		if b.byFence == nil {
			b.byFence = make(map[uint64]blockedUpload)
		}
		b.byFence[fence] = blockedUpload{errReason, time.Now()}
	}
}

// reasonFor returns why an attempt waits, or "".
func (b *blockedUploads) reasonFor(fence uint64) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u, ok := b.byFence[fence]; ok && !u.expired() {
		return u.reason
	}
	return ""
}

// count returns how many attempts wait for a reason.
func (b *blockedUploads) count(errReason string) (n uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range b.byFence {
		if u.reason == errReason && !u.expired() {
			n++
		}
	}
	return n
}
