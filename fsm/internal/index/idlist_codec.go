package index

import "slices"

// Freeze returns a copy in constant time, which another goroutine may encode while l changes.
func (l *IDList) Freeze() IDList {
	l.shared = true
	return *l
}

// ownRanges copies the list of ranges after a Freeze. Each range's ids are copied when they change.
func (l *IDList) ownRanges() {
	if !l.shared {
		return
	}
	l.ranges = slices.Clone(l.ranges)
	for i := range l.ranges {
		l.ranges[i].shared = true
	}
	l.shared = false
}

func (r *idRange) ownIDs() {
	if r.shared {
		r.low = slices.Clone(r.low)
		r.shared = false
	}
}

// Encode writes the ids that are also in only.
func (l *IDList) Encode(e *Encoder, only *Bitmap) {
	var kept []uint16
	for _, r := range l.ranges {
		kept = kept[:0]
		for _, low := range r.low {
			if only.Has(r.id(low)) {
				kept = append(kept, low)
			}
		}
		if len(kept) == 0 {
			continue
		}
		e.Len(len(kept))
		e.Uvarint(r.base)
		for _, low := range kept {
			e.uint16(low)
		}
	}
	e.Len(0)
}

// DecodeIDList reads what Encode has written.
func DecodeIDList(d *Decoder) (l IDList) {
	for n := d.Uvarint(); n != 0; n = d.Uvarint() {
		r := idRange{base: d.Uvarint(), low: make([]uint16, n)}
		for i := range r.low {
			r.low[i] = d.uint16()
		}
		l.ranges = append(l.ranges, r)
	}
	return l
}
