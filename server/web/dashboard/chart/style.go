package chart

import (
	"hash/fnv"
	"strconv"
)

// colorCount is the number of colours in static/charts.css. It is as many as users with colour
// blindness can tell apart.
const colorCount = 8

// Color returns the CSS class of a name's colour, which is the same on every chart, page and
// master.
func Color(name string) string { return "q" + strconv.Itoa(colorIndex(name)) }

func colorIndex(name string) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // a hash's Write cannot fail
	n := h.Sum32()
	// mix in the high bits, because the low bits repeat for names that differ only at the end
	return int((n ^ n>>16) % colorCount)
}

// styleClasses returns the CSS classes for the names on one chart. If two names have the same
// colour, the later one gets dashes, so up to eight names always look different.
func styleClasses(names []string) []string {
	var taken [colorCount]int
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = Color(name)
		if n := taken[colorIndex(name)]; n > 0 {
			out[i] += " dash" + strconv.Itoa(n)
		}
		taken[colorIndex(name)]++
	}
	return out
}
