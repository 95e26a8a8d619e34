package chart

import (
	"fmt"
	"html/template"
	"slices"
	"strings"
)

const sparkHeight = 20

// Spark returns a sparkline for a table cell. text is its description for screen readers. A
// sparkline has no axis, and its highest value is at the top. Missing values leave a gap, but
// leading ones are dropped.
func Spark(values []float64, class, text string) template.HTML {
	for len(values) > 2 && values[0] < 0 {
		values = values[1:]
	}
	s := newScale(values, false)
	if len(values) > 0 && !s.isCompressed() {
		top := max(slices.Max(values), 1)
		s = scale{limit: top, top: top}
	}
	b := make([]byte, 0, 6*len(values)+4)
	at, open := 0, false
	for i, v := range values {
		if v < 0 {
			open = false
			continue
		}
		to := sparkHeight - 1 - int((sparkHeight-3)*s.height(v)+0.5)
		switch {
		case !open:
			b = fmt.Appendf(b, "M%d %dh0", 2*i, to)
		case to == at:
			b = append(b, "h2"...)
		default:
			b = fmt.Appendf(b, "l2 %d", to-at)
		}
		at, open = to, true
	}
	var out strings.Builder
	fmt.Fprintf(&out, `<svg class="spark %s" viewBox="0 0 %d %d" preserveAspectRatio="none" role="img" aria-label="%s"><path d="%s"/></svg>`,
		template.HTMLEscapeString(class), max(2*len(values)-2, 1), sparkHeight, template.HTMLEscapeString(text), b)
	return template.HTML(out.String())
}

// Bars returns a small bar chart of counts for a table cell. text is its description for screen
// readers.
func Bars(counts []float64, text string) template.HTML {
	top := max(slices.Max(counts), 1)
	var b []byte
	for i, n := range counts {
		if height := max(int(sparkHeight*n/top), 2); n > 0 {
			b = fmt.Appendf(b, "M%d %dh3v-%dh-3z", 4*i, sparkHeight, height)
		}
	}
	return template.HTML(fmt.Sprintf(`<svg class="bars" viewBox="0 0 %d %d" preserveAspectRatio="none" role="img" aria-label="%s"><path d="%s"/></svg>`,
		4*len(counts), sparkHeight, template.HTMLEscapeString(text), b))
}
