package apply

import (
	"sync"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

// maxRetainedHashes is the number of recent entries whose state hash a master retains. That covers
// several seconds at full load, which is longer than a ping or a hash query takes.
const maxRetainedHashes = 1 << 15

// Hashes is a ring buffer of the state hashes after the most recent entries. It is safe for
// concurrent use.
type Hashes struct {
	mu    sync.Mutex
	ring  [maxRetainedHashes]peers.StateHash
	count int // the number of hashes added since the last reset
}

// add records the state hash after the next entry.
func (h *Hashes) add(hash peers.StateHash) {
	h.mu.Lock()
	h.ring[h.count%maxRetainedHashes] = hash
	h.count++
	h.mu.Unlock()
}

// reset discards all hashes, and records the hash of a state that has replaced the previous one.
func (h *Hashes) reset(hash peers.StateHash) {
	h.mu.Lock()
	h.count = 0
	h.mu.Unlock()
	h.add(hash)
}

// Last returns the newest hash, or the zero value if there is none.
func (h *Hashes) Last() peers.StateHash {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count == 0 {
		return peers.StateHash{}
	}
	return h.ring[(h.count-1)%maxRetainedHashes]
}

// At returns the hash after the entry at index. It returns the zero value if that entry is too old,
// has not been applied yet, or is not for the state machine.
func (h *Hashes) At(index uint64) peers.StateHash {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i, found := h.find(index); found {
		return h.ring[i%maxRetainedHashes]
	}
	return peers.StateHash{}
}

// find returns the sequence number of the first retained hash at or after index, and whether that
// hash is exactly at index. The caller holds mu.
func (h *Hashes) find(index uint64) (i int, found bool) {
	low, high := max(0, h.count-maxRetainedHashes), h.count
	for low < high {
		if mid := (low + high) / 2; h.ring[mid%maxRetainedHashes].Index < index {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, low < h.count && h.ring[low%maxRetainedHashes].Index == index
}

// LatestUpTo returns the newest hash at or before index. It differs from At for an entry without a
// hash of its own, such as a configuration change. If all retained hashes are newer than index,
// hash is zero, and oldest is the first index that has a hash.
func (h *Hashes) LatestUpTo(index uint64) (hash peers.StateHash, oldest uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	from := max(0, h.count-maxRetainedHashes)
	i, found := h.find(index)
	if !found {
		i--
	}
	if i >= from {
		return h.ring[i%maxRetainedHashes], 0
	}
	return peers.StateHash{}, h.ring[from%maxRetainedHashes].Index
}
