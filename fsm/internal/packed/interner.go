package packed

// Interner assigns small numbers, starting at 1, to distinct values, so that a reference to a value
// needs only a few bits and no pointer. The values are reference counted. The zero value is ready
// for use.
type Interner[V comparable] struct {
	entries       []internedValue[V]
	numberByValue map[V]uint32
	freeNumbers   []uint32
	lastAcquired  uint32 // the most recently acquired number, or 0
}

type internedValue[V comparable] struct {
	value    V
	refCount int
}

// Acquire adds a reference to a value, and returns the value's number. It returns 0 if a new number
// would exceed limit.
func (t *Interner[V]) Acquire(value V, limit int) uint32 {
	n := t.lastAcquired
	if n == 0 || t.Value(n) != value {
		n = t.numberByValue[value]
	}
	if n == 0 {
		switch last := len(t.freeNumbers) - 1; {
		case last >= 0:
			n = t.freeNumbers[last]
			t.freeNumbers = t.freeNumbers[:last]
		case len(t.entries) == limit:
			return 0
		default:
			t.entries = append(t.entries, internedValue[V]{})
			n = uint32(len(t.entries))
		}
		if t.numberByValue == nil {
			t.numberByValue = make(map[V]uint32)
		}
		t.numberByValue[value] = n
		t.entries[n-1].value = value
	}
	t.entries[n-1].refCount++
	t.lastAcquired = n
	return n
}

// Release drops a reference, and frees the number with its last reference. It ignores the number 0.
func (t *Interner[V]) Release(n uint32) {
	if n == 0 {
		return
	}
	entry := &t.entries[n-1]
	entry.refCount--
	if entry.refCount == 0 {
		delete(t.numberByValue, entry.value)
		*entry = internedValue[V]{}
		t.freeNumbers = append(t.freeNumbers, n)
		t.lastAcquired = 0
	}
}

// Value returns the value of a number that is in use.
func (t *Interner[V]) Value(n uint32) V { return t.entries[n-1].value }

// Len returns how many numbers are in use.
func (t *Interner[V]) Len() int { return len(t.numberByValue) }
