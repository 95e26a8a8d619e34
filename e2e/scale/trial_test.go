package main

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/lab/shape"
)

func TestTrialsAlternateAndAreComparedWithinARound(t *testing.T) {
	b := &bench{binary: "new", against: "old", turns: 3}
	rates := map[string][]float64{ // indexed by round; 0 makes the trial fail
		"new bare": {100, 200, 400}, "old bare": {125, 250, 100},
		"new keyed": {90, 100, 320}, "old keyed": {30, 0, 0},
	}
	var order string
	err := b.runTrials(t.Context(), []shape.Shape{shape.Bare, shape.Keyed}, []arrival{batchedArrival}, func(tr *trial, _ context.Context) error {
		order += tr.masterBinary[:1]
		rate := rates[fmt.Sprint(tr.masterBinary, " ", tr.shape)][tr.round]
		if rate == 0 {
			return errors.New("rejected")
		}
		tr.record(metric{name: "rate", targetVsBare: atLeast(75), targetVsEarlier: atLeast(100)}, rate)
		return nil
	})
	if err != nil || order != "nonoononnono" || len(b.failedTrials) != 2 {
		t.Errorf("order %s, failed trials %v, error %v", order, b.failedTrials, err)
	}
	var got []string
	for _, f := range b.figures {
		line := fmt.Sprint(f.What, " ", f.Value)
		if f.Met != nil {
			line += fmt.Sprint(" met=", *f.Met)
		}
		got = append(got, line)
	}
	want := []string{
		"bare, batched: rate 200",
		"bare, batched: rate against the earlier version 80 met=false",
		"bare, batched, earlier version: rate 125",
		"keyed, batched: rate 100",
		"keyed, batched: rate against bare 80 met=true",
		"keyed, batched: rate against the earlier version 300",
		"keyed, batched, earlier version: rate 30",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("figures (-want +got):\n%s", diff)
	}
}

func TestMedianOfEvenCountIsMeanOfMiddleValues(t *testing.T) {
	if two, three := median([]float64{4, 2}), median([]float64{9, 1, 2}); two != 3 || three != 2 {
		t.Errorf("the medians are %v and %v", two, three)
	}
}
