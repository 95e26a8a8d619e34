package report

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/taskraft/taskraft/bench/cells"
)

// WriteTables writes a table for each cell. The factor is above 1 where Taskraft is better.
func WriteTables(w io.Writer, lines []SummaryLine) error {
	for _, c := range cells.All() {
		var rows []SummaryLine
		for _, l := range lines {
			if l.Cell == c.Name {
				rows = append(rows, l)
			}
		}
		if len(rows) == 0 {
			continue
		}
		if err := writeCellTable(w, c, rows); err != nil {
			return err
		}
	}
	return nil
}

func writeCellTable(w io.Writer, c cells.Cell, rows []SummaryLine) error {
	if _, err := fmt.Fprintf(w, "\n%s: %s\n", c.Name, c.Title); err != nil {
		return err
	}
	tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(tw, strings.Join(headerColumns(c), "\t"))
	for _, l := range rows {
		fmt.Fprintln(tw, strings.Join(rowColumns(c, l), "\t"))
	}
	return tw.Flush()
}

const usageHeaders = "CPU s/1k servers\tclients\tKiB/1k written"

func headerColumns(c cells.Cell) []string {
	head := []string{"  system", "way", "Taskraft is better by"}
	switch c.Kind {
	case cells.Failover:
		return append(head, "gap p50 ms", "max ms", "kills", "unfinished", "repeated")
	case cells.Latency:
		return append(head, "submit p50 ms", "p99 ms", "start p50 ms", "lifecycles/s", usageHeaders)
	case cells.Backlog:
		return append(head, "lifecycles/s", "fill/s", "RSS MiB", usageHeaders)
	default:
		return append(head, "lifecycles/s", "lowest", "highest", "submit p50 ms", "p99 ms", usageHeaders)
	}
}

func rowColumns(c cells.Cell, l SummaryLine) []string {
	mark := "  "
	if l.Best {
		mark = "* "
	}
	factor := ""
	if l.Factor > 0 {
		factor = formatNumber(l.Factor, 2) + " ×"
	}
	cols := []string{mark + l.Title, l.Way, factor}
	if l.Runs == 0 {
		first, _, _ := strings.Cut(l.Note, "\n")
		return append(cols, first)
	}
	usage := formatNumber(l.ServerCPU, 3) + "\t" + formatNumber(l.ClientCPU, 3) + "\t" + formatNumber(l.Written, 0)
	switch c.Kind {
	case cells.Failover:
		cols = append(cols, formatNumber(l.GapP50, 1), formatNumber(l.GapMax, 1), strconv.Itoa(l.Kills), fmt.Sprint(l.Unfinished), fmt.Sprint(l.Repeated))
	case cells.Latency:
		cols = append(cols, formatNumber(l.SubmitP50, 2), formatNumber(l.SubmitP99, 2), formatNumber(l.StartP50, 2), formatNumber(l.Lifecycles, 0), usage)
	case cells.Backlog:
		cols = append(cols, formatNumber(l.Lifecycles, 0), formatNumber(l.FillRate, 0), formatNumber(l.RSS, 0), usage)
	default:
		cols = append(cols, formatNumber(l.Lifecycles, 0), formatNumber(l.Range[0], 0), formatNumber(l.Range[1], 0), formatNumber(l.SubmitP50, 2), formatNumber(l.SubmitP99, 2), usage)
	}
	if first, _, _ := strings.Cut(l.Note, "\n"); first != "" {
		cols = append(cols, first)
	}
	return cols
}

// formatNumber formats v with the given number of decimal digits, and with commas between
// thousands.
func formatNumber(v float64, digits int) string {
	text := strconv.FormatFloat(v, 'f', digits, 64)
	whole, fraction, _ := strings.Cut(text, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if fraction != "" {
		return whole + "." + fraction
	}
	return whole
}
