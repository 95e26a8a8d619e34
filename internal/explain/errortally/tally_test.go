package errortally

import (
	"slices"
	"testing"
)

func TestMessagesAreSortedByCountAndThenByAge(t *testing.T) {
	var tally Tally
	tally.Add(4, "KeyError: 'EUR'")
	tally.Add(9, "KeyError: 'CHF'")
	tally.Add(2, "KeyError: 'EUR'")
	tally.Add(3, "KeyError: 'USD'")
	want := []Message{{"KeyError: 'EUR'", 2, 4}, {"KeyError: 'CHF'", 1, 9}, {"KeyError: 'USD'", 1, 3}}
	if got := tally.Messages(); !slices.Equal(got, want) || tally.Examined() != 4 {
		t.Errorf("got %v from %d tasks, want %v from 4", got, tally.Examined(), want)
	}
}
