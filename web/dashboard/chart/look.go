package chart

import (
	"hash/fnv"
	"strconv"
)

// colorCount is how many there are in static/charts.css: as many as people who see few colours can
// still tell apart.
const colorCount = 8

// Color is the class of a name's colour: the same on every chart, page and master.
func Color(name string) string { return "q" + strconv.Itoa(colorIndex(name)) }

func colorIndex(name string) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // it cannot fail
	n := h.Sum32()
	return int((n ^ n>>16) % colorCount) // the low bits alone repeat for names that differ at the end
}

// styleClasses returns the classes of names that stand on one chart. Where two have the same colour, the
// later one has dashes, so at most eight names never look the same.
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
