package rpc

import (
	"maps"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// blockedUploadTTL is how long an upload counts as blocked after it was rejected. A worker that
	// is still waiting retries within this time.
	blockedUploadTTL  = 10 * time.Second
	maxBlockedUploads = 10_000
)

// blockedUploads tracks the attempts whose uploads are waiting for blob or disk space. The
// replicated state does not have this information: it shows such an attempt as an ordinary running
// one.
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

// record stores the outcome of an attempt's request to start an upload.
func (b *blockedUploads) record(fence uint64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.byFence, fence)
	if err == nil {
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

// reasonFor returns the reason code for which an attempt's upload is blocked, or "" if it is not
// blocked.
func (b *blockedUploads) reasonFor(fence uint64) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u, ok := b.byFence[fence]; ok && !u.expired() {
		return u.reason
	}
	return ""
}
