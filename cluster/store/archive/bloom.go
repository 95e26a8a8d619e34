package archive

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/taskraft/taskraft/fsm"
)

// keysPerWord sets the size of a block's Bloom filter. The filter has a key for each field value by
// which a record can be found, such as its queue or a label. A key sets five bits of one 64-bit
// word. With a word for every four keys, about one block in 150 is a false positive. The keys are
// part of the file format.

const keysPerWord = 4

// These constants identify the fields of a task that the Bloom filter indexes. A key is the hash of
// one of them and the field's value.
const (
	fieldQueue = iota + 1
	fieldKind
	fieldWorker
	fieldUniqueKey
	fieldBatch
	fieldDeadGroup
	fieldHasArchiveLimit
	fieldParent
	fieldRequestID
)

// bloomVersion is the byte that follows the words of a filter. A filter without it has no keys for
// fieldParent and fieldRequestID.
const bloomVersion = 1

// maxParentKeys is the number of Query.Parents above which nearly every block is a false positive.
const maxParentKeys = 1000

func numberKey(kind, n uint64) uint64 {
	hi, lo := bits.Mul64(n^0xa0761d6478bd642f, kind*0x9e3779b97f4a7c15|1)
	return hi ^ lo
}

func textKey(kind uint64, text string) uint64 { return numberKey(kind, xxhash.Sum64String(text)) }

func labelKey(name, value string) uint64 { return textKey(xxhash.Sum64String(name), value) }

// bloomKeys collects the Bloom filter keys of a block. It skips a queue, kind, worker, batch or
// parent that is the same as in the previous record.
type bloomKeys struct {
	keys                []uint64
	queue, kind, worker string
	batch, parent       uint64
	hasArchiveLimitKey  bool
}

func (l *bloomKeys) add(t *fsm.Task) {
	addText := func(kind uint64, last *string, current string) {
		if current != *last {
			l.keys, *last = append(l.keys, textKey(kind, current)), current
		}
	}
	addText(fieldQueue, &l.queue, t.Queue)
	addText(fieldKind, &l.kind, t.Kind)
	addText(fieldWorker, &l.worker, t.LastWorker())
	if group := t.DeadGroupWithoutStatus(); group != 0 {
		l.keys = append(l.keys, numberKey(fieldDeadGroup, group))
	}
	if t.ArchiveLimit > 0 && !l.hasArchiveLimitKey {
		l.keys = append(l.keys, archiveLimitKey)
		l.hasArchiveLimitKey = true
	}
	if t.RequestID != "" {
		l.keys = append(l.keys, textKey(fieldRequestID, t.RequestID))
	}
	x := t.Extras
	if x == nil {
		return
	}
	for _, label := range x.Labels {
		l.keys = append(l.keys, labelKey(label.Key, label.Value))
	}
	if x.UniqueKey != "" {
		l.keys = append(l.keys, textKey(fieldUniqueKey, x.UniqueKey))
	}
	if x.Batch != l.batch {
		l.keys, l.batch = append(l.keys, numberKey(fieldBatch, x.Batch)), x.Batch
	}
	for parent := range parentsOf(t) {
		if parent != l.parent {
			l.keys = append(l.keys, numberKey(fieldParent, parent))
			l.parent = parent
		}
	}
}

// parentsOf yields the IDs by which Query.Parents finds t.
func parentsOf(t *fsm.Task) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		if t.IsChild() && !yield(t.Extras.Follows) {
			return
		}
		if !fsm.WasCancelledWithParent(t) {
			return
		}
		for _, p := range t.Extras.After {
			if !yield(p.Task) {
				return
			}
		}
	}
}

// matchesParents reports whether t meets the condition q.Parents.
func (q *Query) matchesParents(t *fsm.Task) bool {
	for parent := range parentsOf(t) {
		if _, found := slices.BinarySearch(q.Parents, parent); found {
			return true
		}
	}
	return len(q.Parents) == 0
}

// parentKeys returns the keys of which a block's Bloom filter must contain one for the block to have a
// match. It returns nil if the search must do without them.
func (q *Query) parentKeys() (keys []uint64) {
	if len(q.Parents) > maxParentKeys {
		return nil
	}
	for _, parent := range q.Parents {
		keys = append(keys, numberKey(fieldParent, parent))
	}
	return keys
}

// requiredKeys returns the keys that a block's Bloom filter must contain for the block to have a
// match.
func (q *Query) requiredKeys() (keys []uint64) {
	f := q.Filter
	for kind, text := range [...]string{fieldQueue: f.GetQueue(), fieldKind: f.GetKind(), fieldWorker: f.GetWorker(), fieldUniqueKey: q.UniqueKey} {
		if text != "" {
			keys = append(keys, textKey(uint64(kind), text))
		}
	}
	if f.GetBatch() != 0 {
		keys = append(keys, numberKey(fieldBatch, f.GetBatch()))
	}
	// The filters have no keys for the error groups of individual status codes.
	if f.GetGroup() != 0 && !fsm.GroupMayHaveStatus(f.GetGroup()) {
		keys = append(keys, numberKey(fieldDeadGroup, f.GetGroup()))
	}
	for _, label := range f.GetLabels() {
		keys = append(keys, labelKey(label.GetKey(), label.GetValue()))
	}
	return keys
}

// bloomFilter is a Bloom filter, encoded as one or more little-endian 64-bit words, and
// bloomVersion.
type bloomFilter []byte

func appendBloom(to []byte, keys []uint64) []byte {
	start := len(to)
	to = append(to, make([]byte, 8*(len(keys)/keysPerWord+1))...)
	for _, key := range keys {
		word, mask := bloomFilter(to[start:]).wordAndMask(key)
		binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)|mask)
	}
	return append(to, bloomVersion)
}

func (b bloomFilter) wordAndMask(key uint64) (word []byte, mask uint64) {
	i := key >> 32 * uint64(len(b)/8) >> 32
	return b[8*i:], 1<<(key&63) | 1<<(key>>6&63) | 1<<(key>>12&63) | 1<<(key>>18&63) | 1<<(key>>24&63)
}

// mayContain reports whether the block may have a record with all of the keys.
func (b bloomFilter) mayContain(keys []uint64) bool {
	for _, key := range keys {
		if word, mask := b.wordAndMask(key); binary.LittleEndian.Uint64(word)&mask != mask {
			return false
		}
	}
	return true
}

func (b bloomFilter) hasVersion() bool { return len(b)%8 != 0 }

// mayContainRequestID reports whether the block may have a record with a request id. It is true for "".
func (b bloomFilter) mayContainRequestID(id string) bool {
	return id == "" || !b.hasVersion() || b.mayContain([]uint64{textKey(fieldRequestID, id)})
}

// mayContainParent reports whether the block may have a record with one of the keys of parentKeys.
func (b bloomFilter) mayContainParent(keys []uint64) bool {
	if !b.hasVersion() || len(keys) == 0 {
		return true
	}
	return slices.ContainsFunc(keys, func(key uint64) bool { return b.mayContain([]uint64{key}) })
}
