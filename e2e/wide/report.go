package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"
)

const (
	worstRows = 10
	// growthLimit is the growth from which the summary lists a row. Less can be noise.
	growthLimit = 1.5
)

// sample is the median cost of a row and of its floor at one size.
type sample struct {
	size        int
	cost, floor cost
}

func (s sample) ratio() float64 { return float64(s.cost.total()) / float64(s.floor.total()) }

// result has a row's samples: at the small size, and then at the large size if that has run.
type result struct {
	row
	samples []sample
}

func (r result) largest() sample { return r.samples[len(r.samples)-1] }

// growth returns the cost of a unit of work at the largest size, divided by that at the small size.
func (r result) growth() float64 {
	small, large := r.samples[0], r.largest()
	growth := float64(large.cost.total()) / float64(small.cost.total())
	if r.size.isConstant {
		return growth
	}
	return growth * float64(small.size) / float64(large.size)
}

func writeHeader(w io.Writer) {
	fmt.Fprintf(w, "%-28s %7s %9s %9s %9s %6s %6s %6s  %s\n", "row", "size", "caller ms", "master ms", "floor ms", "ratio", "small", "growth", "floor")
}

// writeRow prints the times and the ratio at the largest size, and then the ratio at the small size.
func writeRow(w io.Writer, r result) {
	s := r.largest()
	growth := "-"
	if len(r.samples) > 1 {
		growth = fmt.Sprintf("%.1f", r.growth())
	}
	fmt.Fprintf(w, "%-28s %7d %9.1f %9.1f %9.1f %6.1f %6.1f %6s  %s\n", r.name, s.size,
		millis(s.cost.caller), millis(s.cost.master), millis(s.floor.total()), s.ratio(), r.samples[0].ratio(), growth, r.floor.name)
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

// writeSummary prints the rows with the worst ratios, and the rows that grow faster than their work.
func writeSummary(w io.Writer, results []result) {
	worst := sortedBy(results, func(r result) float64 { return r.largest().ratio() })
	writeSection(w, "Worst ratios", worst[:min(worstRows, len(worst))])
	growing := slices.DeleteFunc(sortedBy(results, result.growth), func(r result) bool { return r.growth() < growthLimit })
	writeSection(w, "Rows that grow faster than their work", growing)
}

// sortedBy returns a copy of the results, with the highest key first.
func sortedBy(results []result, key func(result) float64) []result {
	return slices.SortedStableFunc(slices.Values(results), func(a, b result) int { return cmp.Compare(key(b), key(a)) })
}

func writeSection(w io.Writer, title string, results []result) {
	if len(results) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s\n", title)
	writeHeader(w)
	for _, r := range results {
		writeRow(w, r)
	}
}
