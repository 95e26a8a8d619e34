package dashboard

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/server/web/timeseries"
)

// Each letter is one time step of a queue: n is normal, s is slow, f has failures, a has only
// failures, and o has one outlier.
func TestComputeTrendsDetectsRises(t *testing.T) {
	attempts := map[rune]timeseries.Attempts{
		'n': {Runs: timeseries.Histogram{5: 10, 6: 10}},
		's': {Runs: timeseries.Histogram{11: 20}},
		'f': {Runs: timeseries.Histogram{5: 20}, Failed: 8},
		'a': {Runs: timeseries.Histogram{5: 20}, Failed: 20},
		'o': {Runs: timeseries.Histogram{5: 19, 20: 1}, Failed: 1},
	}
	for steps, want := range map[string]string{
		"nnnnnnnn":       "[]",
		"ssssssss":       "[]", // it has always been slow
		"nnnnnnoo":       "[]",
		"nnnnnsss":       "[slow 5]",
		"ffffaaaa":       "[failing 4]",
		"nonnffff":       "[failing 4]",
		"nnnnnnffffffnn": "[]", // it has recovered
		"ssssnnnn":       "[]",
	} {
		var series []timeseries.Step
		for i, letter := range steps {
			series = append(series, timeseries.Step{At: int64(i), Queues: []timeseries.Queue{{Name: "q", Attempts: new(attempts[letter])}}})
		}
		var got []any
		for _, c := range computeTrends(series)["q"].Changes() {
			got = append(got, c.Word, c.Since.Unix())
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", steps, got, want)
		}
	}
}
