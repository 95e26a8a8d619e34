package report

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/bench/cells"
	"github.com/taskraft/taskraft/bench/peer"
)

// SummaryLine holds the medians over all rounds for one cell, one system and one client mode.
type SummaryLine struct {
	Cell   string `json:"cell"`
	System string `json:"system"`
	Title  string `json:"title"`
	Way    string `json:"way"`
	Best   bool   `json:"best"` // this is the system's best client mode in this cell
	Runs   int    `json:"runs"`

	Lifecycles float64    `json:"lifecycles_per_second,omitempty"`
	Range      [2]float64 `json:"lifecycles_per_second_range,omitzero"` // lowest and highest run
	SubmitP50  float64    `json:"submit_p50_ms,omitempty"`
	SubmitP99  float64    `json:"submit_p99_ms,omitempty"`
	StartP50   float64    `json:"start_p50_ms,omitempty"`
	ServerCPU  float64    `json:"server_cpu_seconds_per_1000,omitempty"`
	ClientCPU  float64    `json:"client_cpu_seconds_per_1000,omitempty"`
	Written    float64    `json:"server_written_kib_per_1000,omitempty"`
	GapP50     float64    `json:"kill_gap_p50_ms,omitempty"` // over all kills of all rounds
	GapMax     float64    `json:"kill_gap_max_ms,omitempty"`
	Kills      int        `json:"kills,omitempty"`
	FillRate   float64    `json:"fill_per_second,omitempty"`
	RSS        float64    `json:"largest_server_rss_mib,omitempty"`
	Unfinished uint64     `json:"unfinished"` // summed over all runs
	Repeated   uint64     `json:"repeated"`

	// Factor is how many times better Taskraft is by the cell's primary metric: Taskraft's rate
	// divided by the peer's, or the peer's time divided by Taskraft's. It is 0 if there is nothing
	// to compare.
	Factor float64 `json:"taskraft_better_by,omitempty"`
	Note   string  `json:"note,omitempty"` // why a run was skipped or failed
}

// Summarize returns the summary lines of all results, ordered by cell and then by system.
func Summarize(results []cells.Result) []SummaryLine {
	var lines []SummaryLine
	for _, c := range cells.All() {
		for _, s := range peer.All() {
			first := len(lines)
			for _, way := range c.Ways(s) {
				runs := slices.DeleteFunc(slices.Clone(results), func(r cells.Result) bool {
					return r.Cell != c.Name || r.System != s.Name || r.Way != way
				})
				if len(runs) > 0 {
					lines = append(lines, summarizeRuns(s, runs))
				}
			}
			markBest(c, lines[first:])
		}
		setFactors(c, lines)
	}
	return lines
}

func summarizeRuns(s peer.Spec, runs []cells.Result) SummaryLine {
	l := SummaryLine{Cell: runs[0].Cell, System: s.Name, Title: s.Title, Way: runs[0].Way}
	var succeeded []cells.Result
	for _, r := range runs {
		switch {
		case r.Skipped != "":
			l.Note = "skipped: " + r.Skipped
		case r.Failed != "":
			l.Note = "failed: " + r.Failed
		default:
			succeeded = append(succeeded, r)
		}
		l.Unfinished += r.Unfinished
		l.Repeated += r.Repeated
	}
	l.Runs = len(succeeded)
	if l.Runs == 0 {
		return l
	}
	rates := collectValues(succeeded, func(r cells.Result) float64 { return r.Lifecycles })
	l.Lifecycles, l.Range = median(rates), [2]float64{slices.Min(rates), slices.Max(rates)}
	l.SubmitP50 = median(collectValues(succeeded, func(r cells.Result) float64 { return r.SubmitP50 }))
	l.SubmitP99 = median(collectValues(succeeded, func(r cells.Result) float64 { return r.SubmitP99 }))
	l.StartP50 = median(collectValues(succeeded, func(r cells.Result) float64 { return r.StartP50 }))
	l.ServerCPU = median(collectValues(succeeded, func(r cells.Result) float64 { return r.ServerCPU }))
	l.ClientCPU = median(collectValues(succeeded, func(r cells.Result) float64 { return r.ClientCPU }))
	l.Written = median(collectValues(succeeded, func(r cells.Result) float64 { return r.Written }))
	l.FillRate = median(collectValues(succeeded, func(r cells.Result) float64 { return r.FillRate }))
	l.RSS = median(collectValues(succeeded, func(r cells.Result) float64 { return r.RSS }))
	var gaps []float64
	for _, r := range succeeded {
		gaps = append(gaps, r.Gaps...)
	}
	l.Kills = len(gaps)
	if l.Kills > 0 {
		l.GapP50, l.GapMax = median(gaps), slices.Max(gaps)
	}
	return l
}

// primaryMetric returns the value by which systems are ranked in a cell, and whether a higher value
// is better.
func primaryMetric(c cells.Cell, l SummaryLine) (v float64, higherIsBetter bool) {
	switch c.Kind {
	case cells.Latency:
		return l.SubmitP50, false
	case cells.Failover:
		return l.GapP50, false
	default:
		return l.Lifecycles, true
	}
}

// markBest sets Best on the best of lines, which are the client modes of one system.
func markBest(c cells.Cell, lines []SummaryLine) {
	best := -1
	for i := range lines {
		v, higherIsBetter := primaryMetric(c, lines[i])
		if v == 0 {
			continue
		}
		if best < 0 {
			best = i
			continue
		}
		if b, _ := primaryMetric(c, lines[best]); (v > b) == higherIsBetter {
			best = i
		}
	}
	if best >= 0 {
		lines[best].Best = true
	}
}

// setFactors sets Factor on the peers' lines of one cell.
func setFactors(c cells.Cell, lines []SummaryLine) {
	i := slices.IndexFunc(lines, func(l SummaryLine) bool { return l.Cell == c.Name && l.System == peer.Taskraft && l.Best })
	if i < 0 {
		return
	}
	ours, higherIsBetter := primaryMetric(c, lines[i])
	for i := range lines {
		theirs, _ := primaryMetric(c, lines[i])
		switch {
		case lines[i].Cell != c.Name || lines[i].System == peer.Taskraft || theirs == 0:
		case higherIsBetter:
			lines[i].Factor = roundToHundredths(ours / theirs)
		default:
			lines[i].Factor = roundToHundredths(theirs / ours)
		}
	}
}

func roundToHundredths(v float64) float64 { return math.Round(v*100) / 100 }

func collectValues(runs []cells.Result, value func(cells.Result) float64) []float64 {
	values := make([]float64, 0, len(runs))
	for _, r := range runs {
		values = append(values, value(r))
	}
	return values
}

// median returns the median of values. For an even count, that is the mean of the two middle
// values.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}
