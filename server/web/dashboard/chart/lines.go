package chart

import (
	"cmp"
	"fmt"
	"html/template"
	"slices"
	"strconv"
	"strings"
)

// Missing is the value of a step that has no sample.
const Missing = -1

// Line is one line of a chart.
type Line struct {
	Name   string    `json:"name"`
	Link   string    `json:"-"`      // the URL that the name links to, if any
	Class  string    `json:"class"`  // the CSS class of its colour; "" derives it from Name
	Values []float64 `json:"values"` // one for each step, or Missing
}

// Mark is an event on the time axis. At is in Unix seconds.
type Mark struct {
	At   int64  `json:"at"`
	Text string `json:"text"`
}

// Lines is a line chart. All its lines share the same time steps.
type Lines struct {
	ID    string  `json:"id"`
	Title string  `json:"title"`
	Unit  string  `json:"unit"` // shown after values
	From  int64   `json:"from"` // Unix seconds
	Step  int64   `json:"step"` // seconds
	Whole bool    `json:"-"`    // the values are integers
	Least float64 `json:"-"`    // the minimum for the top of the axis
	// Sparse connects the lines across Missing values, which then mean that a step had nothing to
	// measure.
	Sparse bool   `json:"-"`
	Lines  []Line `json:"lines"`
	Marks  []Mark `json:"marks"`
}

// The dimensions of a chart, in pixels. The page determines the width.
const (
	topMargin    = 12 // the space above the highest grid line
	plotHeight   = 150
	bottomMargin = 22 // for the time labels
	// unitsPerStep is the width of one time step in the coordinates of the SVG paths. Their
	// vertical unit is half a pixel.
	unitsPerStep = 4
)

// linesTemplateData is the input of the line chart's template in chart.html.
type linesTemplateData struct {
	*Lines
	// Height is the chart's height in pixels. Inside is the same without the time labels.
	Height, Inside int
	// Width and Units are the width and the height of the SVG viewBox in which the lines are drawn.
	Width, Units        int
	Grid, Times         []label
	Leaders, Bursts     []label
	Gaps                []gap
	Limit               string // the value above which the scale is logarithmic
	LimitY, LimitHeight float64
	Paths               []linePath
	Table               []tableRow
	Summary             string
}

// linePath is a line with its SVG path data, and its last and highest value for the legend.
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
		p.Limit = formatAxisValue(s.limit)
		p.LimitY = pixelY(s, s.limit)
		p.LimitHeight = pixelY(s, s.limit) - topMargin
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

// assignClasses gives each line without a Class the style for its name.
func (c *Lines) assignClasses() {
	var names []string
	for _, l := range c.Lines {
		if l.Class == "" {
			names = append(names, l.Name)
		}
	}
	slices.Sort(names) // so that a name keeps its dash pattern while the set of names is unchanged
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

// peaks returns the highest value of each step, across all lines.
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

// svgPath returns a line as SVG path data. Missing values leave a gap unless sparse is set, and an
// isolated value becomes a dot.
func svgPath(values []float64, s scale, sparse bool) string {
	b := make([]byte, 0, 6*len(values))
	flat := 0
	prevY := 0
	prevStep := 0
	open := false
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
		prevY = nextY
		prevStep = i
		open = true
	}
	flushFlat()
	return string(b)
}
