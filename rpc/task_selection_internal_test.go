package rpc

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

func TestSelectionRoundTrip(t *testing.T) {
	for _, ids := range [][]uint64{{1}, {1, 2, 3}, {2, 4, 5, 9}, {7, 1 << 60, 1<<60 + 1}} {
		s, err := parseSelection(strings.TrimPrefix(newSelection(ids).term(), selectionTerm))
		if err != nil || !slices.Equal(s.runs(), fsm.EncodeIDRuns(ids)) {
			t.Fatalf("%v came back as %v, %v", ids, s, err)
		}
		for _, id := range ids {
			for _, near := range []uint64{id - 1, id, id + 1} {
				if s.has(near) != slices.Contains(ids, near) {
					t.Errorf("%v has %d: %t", ids, near, s.has(near))
				}
			}
		}
	}
}

// The state machine expands a selection with several ranges, so its size is limited.
func TestSelectionLimits(t *testing.T) {
	var scattered []uint64
	var ranges idSelection
	for i := range uint64(maxSelectionRanges + 1) {
		scattered = append(scattered, 2*i+1)
		ranges = append(ranges, idRange{2*i + 1, 2*i + 1})
	}
	if got, want := newSelection(scattered), (idSelection{{1, 2*maxSelectionRanges + 1}}); !slices.Equal(got, want) {
		t.Errorf("too many ranges became %d, want one", len(got))
	}
	for name, s := range map[string]idSelection{
		"too many ranges": ranges,
		"too many ids":    {{1, 1 << 50}, {1 << 51, 1 << 51}},
		"an overflow":     {{1, 1}, {math.MaxUint64, math.MaxUint64}},
		"no gap":          {{1, 1}, {2, 2}},
	} {
		if _, err := parseSelection(strings.TrimPrefix(s.term(), selectionTerm)); err == nil {
			t.Errorf("a selection with %s was accepted", name)
		}
	}
}
