package apply

import (
	"sync"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

// maxRetainedHashes is for how many entries back a master knows its hash: some seconds at full
// load, which is longer than a pong or a question takes.
const maxRetainedHashes = 1 << 15

// Hashes remembers the state hash after each of the last entries.
type Hashes struct {
	mu    sync.Mutex
	ring  [maxRetainedHashes]peers.StateHash
	count int // noted so far
}

// add takes the hash after the next entry.
func (h *Hashes) add(hash peers.StateHash) {
	h.mu.Lock()
	h.ring[h.count%maxRetainedHashes] = hash
	h.count++
	h.mu.Unlock()
}

// reset takes the hash of a table that came as a whole.
func (h *Hashes) reset(hash peers.StateHash) {
	h.mu.Lock()
	h.count = 0
	h.mu.Unlock()
	h.add(hash)
}

// Last returns the newest one.
func (h *Hashes) Last() peers.StateHash {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count == 0 {
		return peers.StateHash{}
	}
	return h.ring[(h.count-1)%maxRetainedHashes]
}

// At returns the hash at an index; zero if that entry is too old, not there yet, or
// none of the table's.
func (h *Hashes) At(index uint64) peers.StateHash {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i, found := h.find(index); found {
		return h.ring[i%maxRetainedHashes]
	}
	return peers.StateHash{}
}

// find returns which of the notes is the first at an index or beyond it. Called with mu
// held.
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

// LatestUpTo returns the hash after the entry at an index, which is that of the entry before
// it when this one was none of the table's. It is zero, and oldest says from which entry
// on hashes are known, when that entry is too old.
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
