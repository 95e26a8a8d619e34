package model

import (
	"fmt"
	"testing"
)

// A key has as many turns in each round as its weight.
func TestTurnsPerRoundEqualWeight(t *testing.T) {
	t.Parallel()
	for _, weight := range []int64{1, 2, 3, 7, 1000} {
		turns, at := make(map[int64]int64), virtualTime{0, 0, 1}
		for range 4 * weight {
			next := at.next(weight)
			if next.compare(at) <= 0 {
				t.Fatalf("weight %d: the turn after %v is %v", weight, at, next)
			}
			at = next
			turns[at.round]++
		}
		if want := fmt.Sprint(map[int64]int64{0: weight - 1, 1: weight, 2: weight, 3: weight, 4: 1}); weight > 1 && fmt.Sprint(turns) != want {
			t.Errorf("weight %d: %v turns by round, want %s", weight, turns, want)
		}
	}
	if third := (virtualTime{5, 1, 3}); (virtualTime{5, 0, 1}).next(3) != third || third.next(2) != (virtualTime{5, 1, 2}) || third.next(1) != (virtualTime{6, 0, 1}) {
		t.Errorf("turns after %v are wrong", third)
	}
}
