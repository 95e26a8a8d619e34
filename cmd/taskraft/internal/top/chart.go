package top

import "strings"

// barGlyphs holds the characters that fill 0 to 8 eighths of a cell.
var barGlyphs = []rune(" ▁▂▃▄▅▆▇█")

// drawChart draws the last width values as bars that are up to height lines high, with the newest
// on the right. A value above zero is always visible.
func drawChart(values []float64, width, height int) []string {
	values = values[max(len(values)-width, 0):]
	peak := 0.0
	for _, v := range values {
		peak = max(peak, v)
	}
	lines := make([]string, height)
	for row := range lines {
		floor := (height - 1 - row) * 8 // the height below this row, in eighths of a line
		var b strings.Builder
		b.WriteString(strings.Repeat(" ", width-len(values)))
		for _, v := range values {
			bar := 0
			if v > 0 {
				bar = max(int(v/peak*float64(8*height)+0.5), 1)
			}
			b.WriteRune(barGlyphs[max(min(bar-floor, 8), 0)])
		}
		lines[row] = b.String()
	}
	return lines
}

// series returns the value that pick selects from each sample.
func (h *history) series(pick func(rateSample) float64) []float64 {
	out := make([]float64, len(h.samples))
	for i, s := range h.samples {
		out[i] = pick(s)
	}
	return out
}

// newest returns the latest sample, or a zero sample if there is none.
func (h *history) newest() rateSample {
	if len(h.samples) == 0 {
		return rateSample{}
	}
	return h.samples[len(h.samples)-1]
}
