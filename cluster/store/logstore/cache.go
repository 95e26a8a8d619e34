package logstore

import (
	"sync"

	"github.com/hashicorp/raft"
)

// entryCache holds a contiguous run of the newest entries, limited by count and by bytes. It copies
// the raft.Log structs, but not their data, because a pointer into one of Raft's futures would keep
// the future and its response alive.
type entryCache struct {
	mu       sync.RWMutex
	slots    []raft.Log // entry i is in slot i % len
	first    uint64
	count    int
	bytes    int
	maxBytes int
}

func newEntryCache(entries, bytes int) *entryCache {
	return &entryCache{slots: make([]raft.Log, entries), maxBytes: bytes}
}

func (c *entryCache) slot(index uint64) *raft.Log { return &c.slots[index%uint64(len(c.slots))] }

func (c *entryCache) get(index uint64, out *raft.Log) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if index < c.first || index-c.first >= uint64(c.count) {
		return false
	}
	*out = *c.slot(index)
	return true
}

func (c *entryCache) add(logs []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		if l.Index != c.first+uint64(c.count) {
			c.clear()
			c.first = l.Index
		}
		size := int(entrySize(l))
		for c.count > 0 && (c.count == len(c.slots) || c.bytes+size > c.maxBytes) {
			c.evict(c.first)
			c.first++
		}
		if size > c.maxBytes {
			c.first = l.Index + 1
			continue
		}
		*c.slot(l.Index) = *l
		c.count++
		c.bytes += size
	}
}

// evict clears the slot of an entry, which must be the first or the last.
func (c *entryCache) evict(index uint64) {
	c.bytes -= int(entrySize(c.slot(index)))
	*c.slot(index) = raft.Log{}
	c.count--
}

func (c *entryCache) clear() {
	for c.count > 0 {
		c.evict(c.first + uint64(c.count) - 1)
	}
}

// dropThrough removes the entries up to and including index.
func (c *entryCache) dropThrough(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.count > 0 && c.first <= index {
		c.evict(c.first)
		c.first++
	}
}

// dropFrom removes the entries from index onward.
func (c *entryCache) dropFrom(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.count > 0 && c.first+uint64(c.count)-1 >= index {
		c.evict(c.first + uint64(c.count) - 1)
	}
}
