package sdk

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

func (r scenario) format(value float64) string {
	if r.isLatency {
		return fmt.Sprintf("%.2f ms", value)
	}
	return fmt.Sprintf("%.0f/s", value)
}

// WriteTable writes the medians over the rounds. Each peer's figure is followed by the factor by
// which Taskraft is better.
func (c Comparison) WriteTable(w io.Writer, runs []Run) error {
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintf(t, "%s\t%s", c.Name, taskraftSystem.title)
	for _, s := range c.systems[1:] {
		fmt.Fprintf(t, "\t%s\tbetter by", s.title)
	}
	for _, r := range c.scenarios {
		ours := median(runs, taskraftSystem, r)
		fmt.Fprintf(t, "\n%s\t%s", r.title, r.format(ours))
		peerScenario := c.scenarios[slices.IndexFunc(c.scenarios, func(other scenario) bool { return other.name == cmp.Or(r.peerScenario, r.name) })]
		for _, s := range c.systems[1:] {
			theirs := median(runs, s, peerScenario)
			better := ours / theirs
			if r.isLatency {
				better = theirs / ours
			}
			fmt.Fprintf(t, "\t%s\t%.2f", r.format(theirs), better)
		}
	}
	fmt.Fprintln(t)
	return t.Flush()
}

func median(runs []Run, s system, r scenario) float64 {
	var values []float64
	for _, run := range runs {
		if run.System == s.title && run.Row == r.title {
			values = append(values, run.Value)
		}
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}
