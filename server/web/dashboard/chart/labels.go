package chart

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

// label is a text at a position in a chart. Some labels also get a line.
type label struct {
	X    string // a percentage of the width
	Y    float64
	Text string
	// Side is the CSS class that aligns the text at X: "left", "right", or "" to centre it.
	Side string
	// At is the time that a label of the time axis shows, in Unix seconds. The browser formats it
	// in the viewer's time zone.
	At int64
	// Form names the format in static/times.js with which the browser shows At.
	Form string
}

// stepPercent returns the horizontal position of the middle of a step.
func (c *Lines) stepPercent(step int) string {
	return formatPercent((float64(step) + 0.5) / float64(c.stepCount()))
}

func formatPercent(fraction float64) string {
	return strconv.FormatFloat(100*fraction, 'f', 1, 64) + "%"
}

// labelSide returns the alignment that keeps a label within the chart, at a fraction of its width.
func labelSide(fraction float64) string {
	switch {
	case fraction < 0.08:
		return "left"
	case fraction > 0.92:
		return "right"
	}
	return ""
}

// burstLabels returns labels with the values of the spikes that reach into the logarithmic top part
// of the scale, where heights are hard to read. If labels would overlap, the higher spike wins.
func (c *Lines) burstLabels(s scale) []label {
	const minDistance = 0.2
	peaks := c.peaks()
	var tops []int
	for i := 0; i < len(peaks); i++ {
		top := i
		for ; i < len(peaks) && peaks[i] > s.limit; i++ {
			if peaks[i] > peaks[top] {
				top = i
			}
		}
		if peaks[top] > s.limit {
			tops = append(tops, top)
		}
	}
	slices.SortStableFunc(tops, func(a, b int) int { return cmp.Compare(peaks[b], peaks[a]) })
	var out []label
	var taken []float64
	for _, i := range tops {
		fraction := (float64(i) + 0.5) / float64(len(peaks))
		if slices.ContainsFunc(taken, func(x float64) bool { return max(x-fraction, fraction-x) < minDistance }) {
			continue
		}
		taken = append(taken, fraction)
		out = append(out, label{X: formatPercent(fraction), Y: topMargin - 3, Text: formatGrouped(peaks[i]), Side: labelSide(fraction)})
	}
	return out
}

// markLabels returns a label for each mark. A mark that is close to the previous labelled one gets
// no text.
func (c *Lines) markLabels() []label {
	const minDistance = 0.2
	var out []label
	lastLabelled := -1.0
	for _, m := range c.Marks {
		fraction := (float64(m.At-c.From)/float64(c.Step) + 0.5) / float64(c.stepCount())
		l := label{X: formatPercent(fraction), Text: m.Text, Side: "left"}
		if fraction > 0.85 {
			l.Side = "right"
		}
		if fraction-lastLabelled < minDistance {
			l.Text = ""
		} else {
			lastLabelled = fraction
		}
		out = append(out, l)
	}
	return out
}

// gap is a part of the chart's width that has no samples.
type gap struct{ X, Width string }

// gaps returns the gaps between samples. It ignores missing values at either end.
func (c *Lines) gaps() []gap {
	peaks := c.peaks()
	var out []gap
	last := -1
	for i, v := range peaks {
		if v == Missing {
			continue
		}
		if last >= 0 && i > last+1 {
			out = append(out, gap{c.stepPercent(last), formatPercent(float64(i-last) / float64(len(peaks)))})
		}
		last = i
	}
	return out
}

// timeLayouts maps the time formats of static/times.js to Go layouts.
var timeLayouts = map[string]string{"second": "15:04:05", "minute": "15:04", "weekday": "Mon 2", "date": "Mon 2 Jan 15:04"}

// timeLabels returns the labels of the time axis, at round times in UTC.
func timeLabels(from, length int64) []label {
	var out []label
	for _, interval := range []int64{15, 30, 60, 180, 600, 1800, 3600, 4 * 3600, 24 * 3600} {
		if length/interval > 7 {
			continue
		}
		form := "minute"
		switch interval {
		case 15, 30:
			form = "second"
		case 24 * 3600:
			form = "weekday"
		}
		for at := from + interval - from%interval; at < from+length; at += interval {
			if fraction := float64(at-from) / float64(length); fraction > 0.04 && fraction < 0.96 {
				out = append(out, label{X: formatPercent(fraction), Text: time.Unix(at, 0).UTC().Format(timeLayouts[form]), At: at, Form: form})
			}
		}
		break
	}
	return out
}
