package packed

// Interner numbers distinct values from 1, so that a reference to one needs only a few bits, and no pointer. The zero
// value is ready for use.
type Interner[V comparable] struct {
	all     []numberedValue[V]
	numbers map[V]uint32
	unused  []uint32
	last    uint32 // the number that was acquired last, or 0
}

type numberedValue[V comparable] struct {
	value    V
	refCount int
}

// Acquire adds a reference to a value, and returns its number, or 0 if that would be above limit.
func (t *Interner[V]) Acquire(value V, limit int) uint32 {
	n := t.last
	if n == 0 || t.Value(n) != value {
		n = t.numbers[value]
	}
	if n == 0 {
		switch last := len(t.unused) - 1; {
		case last >= 0:
			n = t.unused[last]
			t.unused = t.unused[:last]
		case len(t.all) == limit:
			return 0
		default:
			t.all = append(t.all, numberedValue[V]{})
			n = uint32(len(t.all))
		}
		if t.numbers == nil {
			t.numbers = make(map[V]uint32)
		}
		t.numbers[value] = n
		t.all[n-1].value = value
	}
	t.all[n-1].refCount++
	t.last = n
	return n
}

// Release undoes Acquire. It ignores the number 0.
func (t *Interner[V]) Release(n uint32) {
	if n == 0 {
		return
	}
	entry := &t.all[n-1]
	entry.refCount--
	if entry.refCount == 0 {
		delete(t.numbers, entry.value)
		*entry = numberedValue[V]{}
		t.unused = append(t.unused, n)
		t.last = 0
	}
}

// Value returns the value of a number that is in use.
func (t *Interner[V]) Value(n uint32) V { return t.all[n-1].value }

// Len returns how many numbers are in use.
func (t *Interner[V]) Len() int { return len(t.numbers) }
