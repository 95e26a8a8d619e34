package chart

import "time"

// maxTableRows is how many times a chart's table has: enough to read, without the width of a picture.
const maxTableRows = 12

// tableRow is a time with its numbers.
type tableRow struct {
	At    label
	Cells []tableCell
}

type tableCell struct{ Head, Text string }

// table has the highest values of each line, since the beginning of a part of the time.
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

// timeLabel writes a time as exactly as steps of a length need, in a span of another.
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
