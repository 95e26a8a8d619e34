package index

import "iter"

// HashTable finds ids by a key without storing the key: it takes about 11 bytes for each, and has no
// pointers. It keeps 31 bits of the key's hash, so the caller has to compare the key of each id that it
// gets. One key may have a few ids. The zero value is ready for use.
type HashTable struct {
	shards *[hashShards]hashShard // each grows by itself, so that no entry waits for all of them
	maxID  uint64                 // the greatest id so far
	n      int
	seed   hashSeed
}

// hashShard is a table with linear probing. A slot has bits of the hash above the low bits of an id,
// or is 0.
type hashShard struct {
	slots []uint64
	n     int
}

const (
	hashShards    = 2048 // each doubling halves the ids that Find yields in vain, and so reads from disk
	slotIDBits    = 44   // the ids in one index differ by less
	slotIDMask    = 1<<slotIDBits - 1
	minShardSlots = 8
)

// Hash is the hash of a key of a Hashed.
type Hash uint64

// HashKey hashes a key. The result is valid only for this index.
func (x *HashTable) HashKey(key string) Hash { return Hash(seededHash(x.seed, key)) }

// decodeSlotID returns the id in a slot of an index whose greatest id is last.
func decodeSlotID(slot, maxID uint64) uint64 { return maxID - (maxID-slot)&slotIDMask }

// slot returns the slot of an id with this hash.
func (h Hash) slot(id uint64) uint64 {
	return max(uint64(h)&^slotIDMask, 1<<slotIDBits) | id&slotIDMask
}

// homeIndex returns where the search for a slot begins.
func (s *hashShard) homeIndex(slot uint64) int {
	return int(slot >> slotIDBits * uint64(len(s.slots)) >> (64 - slotIDBits))
}

func (s *hashShard) nextIndex(i int) int {
	if i++; i == len(s.slots) {
		return 0
	}
	return i
}

func (s *hashShard) insert(slot uint64) {
	i := s.homeIndex(slot)
	for s.slots[i] != 0 {
		i = s.nextIndex(i)
	}
	s.slots[i] = slot
}

func (s *hashShard) resize(slots int) {
	old := s.slots
	s.slots = make([]uint64, max(slots, minShardSlots))
	for _, slot := range old {
		if slot != 0 {
			s.insert(slot)
		}
	}
}

// Add adds an id that is not there with this hash.
func (x *HashTable) Add(h Hash, id uint64) {
	if x.shards == nil {
		x.shards = new([hashShards]hashShard)
	}
	s := &x.shards[h%hashShards]
	if s.n++; 6*s.n > 5*len(s.slots) {
		s.resize(len(s.slots) * 5 / 4)
	}
	s.insert(h.slot(id))
	x.maxID = max(x.maxID, id)
	x.n++
}

// Remove removes an id; it may be missing.
func (x *HashTable) Remove(h Hash, id uint64) {
	if x.n == 0 || x.shards[h%hashShards].n == 0 {
		return
	}
	s, slot := &x.shards[h%hashShards], h.slot(id)
	hole := s.homeIndex(slot)
	for ; s.slots[hole] != slot; hole = s.nextIndex(hole) {
		if s.slots[hole] == 0 {
			return
		}
	}
	for i := s.nextIndex(hole); s.slots[i] != 0; i = s.nextIndex(i) { // no search may end at the hole
		if home := s.homeIndex(s.slots[i]); home <= hole != (home <= i) == (hole > i) {
			s.slots[hole], hole = s.slots[i], i
		}
	}
	s.slots[hole] = 0
	x.n--
	if s.n--; 6*s.n < len(s.slots) && len(s.slots) > minShardSlots {
		s.resize(len(s.slots) / 2)
	}
}

// Find yields the ids that may have a key with this hash, in no order that a result may depend on.
func (x *HashTable) Find(h Hash) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		if x.n == 0 || x.shards[h%hashShards].n == 0 {
			return
		}
		s, want := &x.shards[h%hashShards], h.slot(0)
		for i := s.homeIndex(want); s.slots[i] != 0; i = s.nextIndex(i) {
			if slot := s.slots[i]; slot&^slotIDMask == want && !yield(decodeSlotID(slot, x.maxID)) {
				return
			}
		}
	}
}

// Len returns the number of entries.
func (x *HashTable) Len() int { return x.n }
