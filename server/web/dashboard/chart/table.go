package chart

import "time"

// maxTableRows limits the rows of a line chart's table, to keep it short enough to read.
const maxTableRows = 12

// tableRow has the values for one time.
type tableRow struct {
	At    label
	Cells []tableCell
}

type tableCell struct{ Head, Text string }

// table divides the chart's time into at most maxTableRows intervals, and returns the highest value
// of each line in each interval.
func (c *Lines) table() []tableRow {
	stepsPerRow := max((c.stepCount()+maxTableRows-1)/maxTableRows, 1)
	var out []tableRow
	for first := 0; first < c.stepCount(); first += stepsPerRow {
		r := tableRow{At: timeLabel(c.From+int64(first)*c.Step, c.Step, c.Step*int64(c.stepCount()))}
		hasValue := false
		for _, l := range c.Lines {
			top := float64(Missing)
			for _, v := range l.Values[first:min(first+stepsPerRow, len(l.Values))] {
				top = max(top, v)
			}
			text := "–"
			if top >= 0 {
				text, hasValue = formatGrouped(top), true
			}
			r.Cells = append(r.Cells, tableCell{l.Name, text})
		}
		if hasValue {
			out = append(out, r)
		}
	}
	return out
}

// timeLabel returns the label for the time at. Its format depends on the step and on the chart's
// whole span, both in seconds.
func timeLabel(at, step, span int64) label {
	form := "minute"
	switch {
	case step%60 != 0:
		form = "second"
	case span > 24*3600:
		form = "date"
	}
	return label{Text: time.Unix(at, 0).UTC().Format(timeLayouts[form]), At: at, Form: form}
}
