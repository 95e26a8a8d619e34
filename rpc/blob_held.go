package rpc

import (
	"maps"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	heldUploadLasts = 10 * time.Second // a worker that still waits has tried again by then
	maxHeldUploads  = 10_000
)

// heldUploads remembers which attempts wait for room, because they look like any other running task in the table.
type heldUploads struct {
	mu      sync.Mutex
	byFence map[uint64]heldUpload
	pruned  time.Time
}

type heldUpload struct {
	reason string
	at     time.Time
}

func (u heldUpload) expired() bool { return time.Since(u.at) > heldUploadLasts }

// note records the answer to an attempt that has begun an upload.
func (h *heldUploads) note(fence uint64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if delete(h.byFence, fence); err == nil {
		return
	}
	if time.Since(h.pruned) > heldUploadLasts {
		maps.DeleteFunc(h.byFence, func(_ uint64, u heldUpload) bool { return u.expired() })
		h.pruned = time.Now()
	}
	if why := reasonOf(err); (why == reason.BlobsFull || why == reason.DiskLow) && len(h.byFence) < maxHeldUploads {
		if h.byFence == nil {
			h.byFence = make(map[uint64]heldUpload)
		}
		h.byFence[fence] = heldUpload{why, time.Now()}
	}
}

// of returns why an attempt waits, or "".
func (h *heldUploads) of(fence uint64) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if u, ok := h.byFence[fence]; ok && !u.expired() {
		return u.reason
	}
	return ""
}

// count returns how many attempts wait for a reason.
func (h *heldUploads) count(why string) (n uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, u := range h.byFence {
		if u.reason == why && !u.expired() {
			n++
		}
	}
	return n
}
