package segment

import (
	"cmp"
	"slices"
)

// Span is an inclusive range of positions.
type Span struct{ From, To uint64 }

// Spans is a set of positions. Its spans are sorted, and neither overlap nor touch. No method
// modifies its receiver.
type Spans []Span

// Plus returns the union of s and more, whose spans may be empty or overlap.
func (s Spans) Plus(more ...Span) Spans {
	all := slices.Concat(s, more)
	slices.SortFunc(all, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	out := all[:0]
	for _, x := range all {
		switch n := len(out); {
		case x.From > x.To:
		case n > 0 && x.From <= out[n-1].To+1:
			out[n-1].To = max(out[n-1].To, x.To)
		default:
			out = append(out, x)
		}
	}
	return out
}

// Minus returns the positions of s that are not in other.
func (s Spans) Minus(other Spans) (out Spans) {
	for _, x := range s {
		for _, o := range other {
			if o.To < x.From || o.From > x.To {
				continue
			}
			if o.From > x.From {
				out = append(out, Span{From: x.From, To: o.From - 1})
			}
			x.From = o.To + 1
		}
		if x.From <= x.To {
			out = append(out, x)
		}
	}
	return out
}

// Intersect returns the positions that are in both s and other.
func (s Spans) Intersect(other Spans) Spans { return s.Minus(s.Minus(other)) }

// Has reports whether a position is in the set.
func (s Spans) Has(n uint64) bool {
	i, _ := slices.BinarySearchFunc(s, n, func(x Span, n uint64) int { return cmp.Compare(x.To, n) })
	return i < len(s) && s[i].From <= n
}

// Count returns the number of positions.
func (s Spans) Count() (n uint64) {
	for _, x := range s {
		n += x.To - x.From + 1
	}
	return n
}

// Last returns the greatest position, or 0 if there is none.
func (s Spans) Last() uint64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].To
}

// Between returns the set of positions in [from, to], which is empty if from > to.
func Between(from, to uint64) Spans { return Spans(nil).Plus(Span{from, to}) }
