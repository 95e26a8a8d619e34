package index

import "slices"

// Freeze returns a copy-on-write snapshot in constant time. Another goroutine may encode the
// snapshot while l changes.
func (l *IDList) Freeze() IDList {
	l.sharedWithSnapshot = true
	return *l
}

// unshareRanges copies the slice of ranges if a frozen copy shares it. The ids of each range are
// copied later, when they change.
func (l *IDList) unshareRanges() {
	if !l.sharedWithSnapshot {
		return
	}
	l.ranges = slices.Clone(l.ranges)
	for i := range l.ranges {
		l.ranges[i].sharedWithSnapshot = true
	}
	l.sharedWithSnapshot = false
}

func (r *idRange) unshareIDs() {
	if r.sharedWithSnapshot {
		r.lowBits = slices.Clone(r.lowBits)
		r.sharedWithSnapshot = false
	}
}

// Encode writes the ids that are also in include.
func (l *IDList) Encode(e *Encoder, include *Bitmap) {
	var included []uint16
	for _, r := range l.ranges {
		included = included[:0]
		for _, low := range r.lowBits {
			if include.Has(r.id(low)) {
				included = append(included, low)
			}
		}
		if len(included) == 0 {
			continue
		}
		e.Len(len(included))
		e.Uvarint(r.highBits)
		for _, low := range included {
			e.uint16(low)
		}
	}
	e.Len(0)
}

// DecodeIDList reads a list that [IDList.Encode] has written.
func DecodeIDList(d *Decoder) (l IDList) {
	for n := d.Uvarint(); n != 0; n = d.Uvarint() {
		r := idRange{highBits: d.Uvarint(), lowBits: make([]uint16, n)}
		for i := range r.lowBits {
			r.lowBits[i] = d.uint16()
		}
		l.ranges = append(l.ranges, r)
	}
	return l
}
