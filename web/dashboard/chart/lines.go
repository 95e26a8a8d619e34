package chart

import (
	"cmp"
	"fmt"
	"html/template"
	"slices"
	"strconv"
	"strings"
)

// Missing is the value of a time that nobody watched.
const Missing = -1

// Line is one of a chart.
type Line struct {
	Name   string    `json:"name"`
	Link   string    `json:"-"`      // where the name leads to; "": nowhere
	Class  string    `json:"class"`  // its colour; "": that of the name
	Values []float64 `json:"values"` // one for each step, or Missing
}

// Mark is something that happened at a time, in Unix seconds.
type Mark struct {
	At   int64  `json:"at"`
	Text string `json:"text"`
}

// Lines is a chart of lines over the same times.
type Lines struct {
	ID    string  `json:"id"`
	Title string  `json:"title"`
	Unit  string  `json:"unit"` // behind values
	From  int64   `json:"from"` // Unix seconds
	Step  int64   `json:"step"` // seconds
	Whole bool    `json:"-"`    // values count things
	Least float64 `json:"-"`    // what the axis reaches at least
	// Sparse lines continue across Missing values: these are steps in which there was nothing to measure.
	Sparse bool   `json:"-"`
	Lines  []Line `json:"lines"`
	Marks  []Mark `json:"marks"`
}

// Of the picture, in pixels. The width is the page's.
const (
	topMargin    = 12 // room over the highest line of the grid
	plotHeight   = 150
	bottomMargin = 22 // for times
	unitsPerStep = 4  // units of width for each step; heights are in halves of a pixel
)

// linesTemplateData is what chart.html writes.
type linesTemplateData struct {
	*Lines
	Height, Inside      int // pixels
	Width, Units        int // of the lines' own coordinates
	Grid, Times         []label
	Leaders, Bursts     []label
	Gaps                []gap
	Limit               string // above it the scale is compressed
	LimitY, LimitHeight float64
	Paths               []linePath
	Table               []tableRow
	Summary             string
}

// linePath is a line as drawn, and what the legend says of it.
type linePath struct {
	Line
	D, Last, Most string
}

// Draw returns the chart as HTML.
func (c *Lines) Draw() template.HTML {
	c.assignClasses()
	s := newScale(c.peaks(), c.Whole)
	if s.top < c.Least {
		s = scale{limit: c.Least, top: c.Least, step: c.Least / 4}
	}
	p := &linesTemplateData{Lines: c, Width: c.stepCount() * unitsPerStep, Height: topMargin + plotHeight + bottomMargin, Inside: topMargin + plotHeight, Units: 2 * (topMargin + plotHeight)}
	for _, v := range s.ticks() {
		p.Grid = append(p.Grid, label{Y: pixelY(s, v), Text: formatAxisValue(v)})
	}
	if s.isCompressed() {
		p.Limit, p.LimitY, p.LimitHeight = formatAxisValue(s.limit), pixelY(s, s.limit), pixelY(s, s.limit)-topMargin
		p.Grid = append(p.Grid, label{Y: topMargin, Text: formatAxisValue(s.top)})
		p.Bursts = c.burstLabels(s)
	}
	p.Times = timeLabels(c.From, c.Step*int64(c.stepCount()))
	p.Leaders = c.markLabels()
	if !c.Sparse {
		p.Gaps = c.gaps()
	}
	var summaries []string
	for _, l := range c.Lines {
		x := linePath{Line: l, D: svgPath(l.Values, s, c.Sparse), Last: "–", Most: "–"}
		if n := len(l.Values); n > 0 && slices.Max(l.Values) >= 0 {
			x.Most = formatGrouped(slices.Max(l.Values))
			for c.Sparse && l.Values[n-1] < 0 {
				n--
			}
			if last := l.Values[n-1]; last >= 0 {
				x.Last = formatGrouped(last)
			}
		}
		summaries = append(summaries, fmt.Sprintf("%s: now %s, at most %s", l.Name, x.Last, x.Most))
		p.Paths = append(p.Paths, x)
	}
	p.Table = c.table()
	p.Summary = c.Title + ". " + cmp.Or(strings.Join(summaries, "; "), "No data yet") + "."
	return render("lines", p)
}

// assignClasses gives the lines without a colour that of their names.
func (c *Lines) assignClasses() {
	var names []string
	for _, l := range c.Lines {
		if l.Class == "" {
			names = append(names, l.Name)
		}
	}
	slices.Sort(names) // so that a name has the same dashes while the others stay
	classes := styleClasses(names)
	for i := range c.Lines {
		if l := &c.Lines[i]; l.Class == "" {
			l.Class = classes[slices.Index(names, l.Name)]
		}
	}
}

func (c *Lines) stepCount() int {
	if len(c.Lines) == 0 {
		return 1
	}
	return len(c.Lines[0].Values)
}

// peaks returns the highest line of each step.
func (c *Lines) peaks() []float64 {
	out := make([]float64, c.stepCount())
	for i := range out {
		out[i] = Missing
		for _, l := range c.Lines {
			out[i] = max(out[i], l.Values[i])
		}
	}
	return out
}

func pixelY(s scale, v float64) float64 { return topMargin + plotHeight*(1-s.height(v)) }

// svgPath writes a line as the data of an SVG path. It has a gap where nobody watched, and a dot where
// only one moment was.
func svgPath(values []float64, s scale, sparse bool) string {
	b := make([]byte, 0, 6*len(values))
	flat, prevY, prevStep, open := 0, 0, 0, false
	flushFlat := func() {
		if flat > 0 {
			b = strconv.AppendInt(append(b, 'h'), int64(flat), 10)
			flat = 0
		}
	}
	for i, v := range values {
		if v < 0 {
			flushFlat()
			open = open && sparse
			continue
		}
		nextY := int(2*pixelY(s, v) + 0.5)
		switch {
		case !open:
			b = fmt.Appendf(b, "M%d %dh0", i*unitsPerStep+unitsPerStep/2, nextY)
		case nextY == prevY:
			flat += (i - prevStep) * unitsPerStep
		default:
			flushFlat()
			b = fmt.Appendf(b, "l%d %d", (i-prevStep)*unitsPerStep, nextY-prevY)
		}
		prevY, prevStep, open = nextY, i, true
	}
	flushFlat()
	return string(b)
}
