package segment

import (
	"slices"
	"testing"
)

func TestSpans(t *testing.T) {
	s := Spans(nil).Plus(Span{8, 9}, Span{1, 3}, Span{4, 5}, Span{7, 6})
	for i, c := range [][2]Spans{
		{s, {{1, 5}, {8, 9}}},
		{s.Minus(Spans{{2, 2}, {5, 8}}), {{1, 1}, {3, 4}, {9, 9}}},
		{s.Intersect(Spans{{5, 8}}), {{5, 5}, {8, 8}}},
		{Spans{{1, 0}}.Minus(s), nil},
	} {
		if !slices.Equal(c[0], c[1]) {
			t.Errorf("%d: got %v, want %v", i, c[0], c[1])
		}
	}
}
