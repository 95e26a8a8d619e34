package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// BenchmarkDashboardUpdate measures the delay between the response to a change and its appearance
// on an open page in Chromium. The documentation promises at most one second.
func BenchmarkDashboardUpdate(b *testing.B) {
	url := startPopulatedCluster(b)
	for _, tt := range []struct {
		name string
		// prepare returns a page's path, and a function that makes text appear on that page.
		prepare func(b *testing.B, text string) (page string, change func())
	}{
		{"new queue", func(b *testing.B, text string) (string, func()) {
			return "queues", func() { mustHTTP(b, 201, "POST", url+"/tasks", fmt.Sprintf(`{"queue": %q, "kind": "none"}`, text)) }
		}},
		{"cancelled task", func(b *testing.B, text string) (string, func()) {
			task := "tasks/" + mustHTTP(b, 201, "POST", url+"/tasks", `{"queue": "billing", "kind": "none"}`).stringField("id")
			return task, func() { mustHTTP(b, 200, "POST", url+"/v1/"+task+":cancel", fmt.Sprintf(`{"reason": %q}`, text)) }
		}},
	} {
		b.Run(tt.name, func(b *testing.B) {
			tab := newBrowser(b, 1280, 860)
			var delays []time.Duration
			for b.Loop() {
				text := fmt.Sprintf("change-%08x", rand.Uint32())
				page, change := tt.prepare(b, text)
				tab.open(url + "/ui/" + page)
				sleepFor(b, time.Second+rand.N(time.Second)) // start at a random phase of the page's update cycle
				change()
				delays = append(delays, tab.waitForText("main", text))
			}
			slices.Sort(delays)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(delays[len(delays)/2].Milliseconds()), "p50-ms")
			b.ReportMetric(float64(delays[len(delays)-1].Milliseconds()), "max-ms")
		})
	}
}
