package index

import "iter"

// HashTable finds ids by a key without storing the key. It takes about 11 bytes for each entry, and
// has no pointers. It stores only 31 bits of the key's hash, so the caller must compare the key of
// each id that Find yields. A key may have a few ids. The zero value is ready for use.
type HashTable struct {
	// shards grow separately, so that no log entry has to wait for a resize of the whole table
	shards *[hashShards]hashShard
	maxID  uint64 // the greatest id that was ever added
	n      int
	seed   hashSeed
}

// hashShard is a hash table with linear probing. A slot holds the high bits of the hash, followed
// by the low slotIDBits bits of an id. An empty slot is 0.
type hashShard struct {
	slots []uint64
	n     int
}

const (
	hashShards    = 2048 // doubling this halves the false positives of Find, each of which can cost a disk read
	slotIDBits    = 44   // the ids in one table must differ by less than 1<<slotIDBits
	slotIDMask    = 1<<slotIDBits - 1
	minShardSlots = 8
)

// Hash is the hash of a key in a HashTable.
type Hash uint64

// HashKey returns the hash of a key. The result is valid only for this table.
func (x *HashTable) HashKey(key string) Hash { return Hash(seededHash(x.seed, key)) }

// decodeSlotID returns the id in a slot. It recovers the id's high bits from maxID, the greatest id
// of the table.
func decodeSlotID(slot, maxID uint64) uint64 { return maxID - (maxID-slot)&slotIDMask }

// slot returns the slot value for an id with this hash. The value is never 0.
func (h Hash) slot(id uint64) uint64 {
	return max(uint64(h)&^slotIDMask, 1<<slotIDBits) | id&slotIDMask
}

// homeIndex returns the index at which probing for a slot value starts.
func (s *hashShard) homeIndex(slot uint64) int {
	return int(slot >> slotIDBits * uint64(len(s.slots)) >> (64 - slotIDBits))
}

func (s *hashShard) nextIndex(i int) int {
	i++
	if i == len(s.slots) {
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

// Add adds an id under a hash. The same pair must not already be in the table.
func (x *HashTable) Add(h Hash, id uint64) {
	if x.shards == nil {
		x.shards = new([hashShards]hashShard)
	}
	s := &x.shards[h%hashShards]
	s.n++
	if 6*s.n > 5*len(s.slots) {
		s.resize(len(s.slots) * 5 / 4)
	}
	s.insert(h.slot(id))
	x.maxID = max(x.maxID, id)
	x.n++
}

// Remove removes an id from under a hash, if it is present.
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
	for i := s.nextIndex(hole); s.slots[i] != 0; i = s.nextIndex(i) { // shift later slots back, so that no probe stops early at the hole
		if home := s.homeIndex(s.slots[i]); home <= hole != (home <= i) == (hole > i) {
			s.slots[hole], hole = s.slots[i], i
		}
	}
	s.slots[hole] = 0
	x.n--
	s.n--
	if 6*s.n < len(s.slots) && len(s.slots) > minShardSlots {
		s.resize(len(s.slots) / 2)
	}
}

// Find yields the ids whose keys may have this hash. The order differs between processes, so no
// result may depend on it.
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
