package main

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestSummaryRanksRatiosAndGrowth(t *testing.T) {
	// Each floor costs 10 at the small size, and 100 at ten times that size.
	measured := func(name string, s size, small, large time.Duration) result {
		return result{row{name: name, size: s}, []sample{
			{size: 1, cost: cost{caller: small}, floor: cost{master: 10}},
			{size: 10, cost: cost{caller: large / 2, master: large / 2}, floor: cost{master: 100}},
		}}
	}
	var summary strings.Builder
	writeSummary(&summary, []result{
		measured("lookup", backlogRead, 10, 10),
		measured("scanning-lookup", backlogRead, 10, 80),
		measured("quadratic", bulk, 2, 200),
		measured("slow", bulk, 50, 500),
	})
	var got []string
	for line := range strings.Lines(summary.String()) {
		if fields := strings.Fields(line); len(fields) == 8 { // a row without the name of its floor
			got = append(got, fields[0]+" ratio "+fields[5]+" growth "+fields[7])
		}
	}
	want := []string{
		"slow ratio 5.0 growth 1.0", "quadratic ratio 2.0 growth 10.0", "scanning-lookup ratio 0.8 growth 8.0", "lookup ratio 0.1 growth 1.0",
		"quadratic ratio 2.0 growth 10.0", "scanning-lookup ratio 0.8 growth 8.0",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("wrong rows (-want +got):\n%s\n%s", diff, &summary)
	}
}
