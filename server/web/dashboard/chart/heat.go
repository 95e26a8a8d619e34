package chart

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"
)

// Heat is a heat map of durations over time.
type Heat struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	From  int64  `json:"from"` // Unix seconds
	Step  int64  `json:"step"` // seconds per column
	// Columns has a count for each bucket of each column. Bucket 0 is below a millisecond, bucket i
	// is below 2^i ms, and the last bucket has no upper bound. A column without samples is nil.
	Columns [][]uint64 `json:"columns"`
	Ranges  []string   `json:"ranges"` // the labels of the buckets; set by Draw
}

const (
	shadeCount  = 6  // must match static/charts.css
	rowHeight   = 16 // pixels
	minHeatRows = 6
)

// heatTemplateData is the input of the heat map's template in chart.html.
type heatTemplateData struct {
	*Heat
	Height, Inside, Columns, Rows int
	Bounds, Times                 []label
	Shades                        []shade
	Table                         []tableRow
	Summary                       string
}

// shade is one colour of a heat map. The field D has the SVG path data of all cells in that colour,
// and the field From has the lowest count that gets the colour.
type shade struct {
	Class, D, From string
}

// Draw returns the heat map, followed by a collapsed table of its counts.
func (h *Heat) Draw() template.HTML {
	low, high := h.bucketRange()
	thresholds := h.shadeThresholds()
	h.Ranges = bucketLabels(h.Columns)
	rows := high - low + 1
	p := &heatTemplateData{Heat: h, Columns: len(h.Columns), Rows: rows, Inside: rows * rowHeight, Height: rows*rowHeight + bottomMargin}
	for b := low; b <= high; b++ {
		if last := b+1 == len(h.Ranges); !last && ((b-low)%2 == 1 || rows <= minHeatRows) { // the last bucket has no upper bound
			p.Bounds = append(p.Bounds, label{Y: float64((high - b) * rowHeight), Text: formatBucketBound(b)})
		}
	}
	cells := make([]strings.Builder, shadeCount)
	total := uint64(0)
	for x, column := range h.Columns {
		r := tableRow{At: timeLabel(h.From+int64(x)*h.Step, h.Step, h.Step*int64(len(h.Columns)))}
		sum := uint64(0)
		for b := low; b <= high && column != nil; b++ {
			n := column[b]
			r.Cells = append(r.Cells, tableCell{h.Ranges[b], formatGrouped(float64(n))})
			sum += n
			if n > 0 {
				shade := 0
				for shade < shadeCount-1 && n >= thresholds[shade+1] {
					shade++
				}
				fmt.Fprintf(&cells[shade], "M%d %dh1v1h-1z", x, high-b)
			}
		}
		if sum > 0 {
			p.Table = append(p.Table, r)
		}
		total += sum
	}
	for i := range cells {
		if cells[i].Len() > 0 {
			p.Shades = append(p.Shades, shade{fmt.Sprintf("heat%d", i), cells[i].String(), formatGrouped(float64(thresholds[i]))})
		}
	}
	p.Times = timeLabels(h.From, h.Step*int64(len(h.Columns)))
	p.Summary = fmt.Sprintf("%s: %s attempts. The table below has the numbers.", h.Title, formatGrouped(float64(total)))
	return render("heat", p)
}

// bucketRange returns the lowest and the highest bucket to show.
func (h *Heat) bucketRange() (low, high int) {
	low, high = math.MaxInt, 0
	buckets := 0
	for _, column := range h.Columns {
		buckets = max(buckets, len(column))
		for b, n := range column {
			if n > 0 {
				low, high = min(low, b), max(high, b)
			}
		}
	}
	if low > high {
		return 0, minHeatRows - 1
	}
	if missing := minHeatRows - (high - low + 1); missing > 0 {
		high = min(high+missing/2, buckets-1)
		low = max(high-minHeatRows+1, 0)
		high = max(high, min(low+minHeatRows, buckets)-1)
	}
	return low, high
}

// shadeQuantiles has the quantile of the cells' counts at which each colour starts. For example,
// the darkest colour is for the top 3 % of the cells. With a linear scale instead, one burst would
// make all other cells pale.
var shadeQuantiles = [shadeCount]float64{0, 0.3, 0.55, 0.75, 0.9, 0.97}

// shadeThresholds returns the lowest count of each shade.
func (h *Heat) shadeThresholds() (thresholds [shadeCount]uint64) {
	var counts []uint64
	for _, column := range h.Columns {
		for _, n := range column {
			if n > 0 {
				counts = append(counts, n)
			}
		}
	}
	slices.Sort(counts)
	for i, quantile := range shadeQuantiles {
		if len(counts) > 0 {
			thresholds[i] = counts[int(quantile*float64(len(counts)))]
		}
		if i > 0 {
			thresholds[i] = max(thresholds[i], thresholds[i-1]+1)
		}
	}
	return thresholds
}

// formatBucketBound formats the upper bound of bucket i, which is 2^i ms.
func formatBucketBound(i int) string {
	switch ms := math.Pow(2, float64(i)); {
	case ms < 1000:
		return formatThreeDigits(ms) + " ms"
	case ms < 60_000:
		return formatTwoDigits(ms/1000) + " s"
	case ms < 3600_000:
		return formatTwoDigits(ms/60_000) + " min"
	default:
		return formatTwoDigits(ms/3600_000) + " h"
	}
}

func formatTwoDigits(v float64) string { return fmt.Sprintf("%.2g", v) }

// bucketLabels returns the range of durations of each bucket as text.
func bucketLabels(columns [][]uint64) []string {
	buckets := 0
	for _, column := range columns {
		buckets = max(buckets, len(column))
	}
	out := make([]string, buckets)
	for i := range out {
		switch i {
		case 0:
			out[i] = "below 1 ms"
		case buckets - 1:
			out[i] = formatBucketBound(i-1) + " and more"
		default:
			out[i] = formatBucketBound(i-1) + " to " + formatBucketBound(i)
		}
	}
	return out
}
