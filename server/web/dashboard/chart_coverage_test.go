package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/server/web/timeseries"
)

// Each letter is one time step of a 30 s window: w is whole, s is short, l is late, and - is
// missing.
func TestCoverage(t *testing.T) {
	const from, to = 1000, 1030
	watched := map[rune]uint64{'w': 5000, 's': 1000, 'l': 10_000}
	for _, tt := range []struct {
		steps  string
		oldest int64
		want   sampleCoverage
	}{
		{"wwwwww", 5, sampleCoverage{Length: 30 * time.Second}},
		{"ww-lww", 5, sampleCoverage{Length: 30 * time.Second}},
		{"ww--sw", 5, sampleCoverage{Length: 30 * time.Second, Missing: 14 * time.Second}},
		{"wwswww", 5, sampleCoverage{Length: 30 * time.Second, Missing: 4 * time.Second}},
		{"--wwww", 5, sampleCoverage{Length: 30 * time.Second, Missing: 10 * time.Second}},
		{"wwww--", 5, sampleCoverage{Length: 30 * time.Second, Missing: 10 * time.Second}},
		{"---sww", 1015, sampleCoverage{Young: true, Length: 15 * time.Second}},
		{"------", 0, sampleCoverage{Young: true}},
	} {
		var steps []timeseries.Step
		for i, letter := range tt.steps {
			if letter != '-' {
				steps = append(steps, timeseries.Step{At: from + 5*int64(i), Watched: watched[letter]})
			}
		}
		if got := measureCoverage(steps, from, to, tt.oldest); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", tt.steps, got, tt.want)
		}
	}
}

func TestQueuesPageReportsAGap(t *testing.T) {
	h := newTestHandler(t, newFakeNode(t, "mail"))
	now := time.Now().Unix() / 5 * 5
	for _, at := range []int64{now - 60, now - 5} {
		h.seriesStore.Put(timeseries.Step{At: at, Watched: 5000})
	}
	var page strings.Builder
	if err := templates["queues"]().ExecuteTemplate(&page, "body", &pageView{Name: "n2", Data: new(queueListPage), coverage: h.trendCoverage}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Incomplete data.</b> n2 missed ", "cover only the last "} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("no %q in %s", want, &page)
		}
	}
}
