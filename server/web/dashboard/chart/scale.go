package chart

import (
	"math"
	"slices"
	"strconv"
)

const (
	// linearFraction is the fraction of a chart's height that is linear, if the top of the scale is
	// logarithmic to fit a burst.
	linearFraction = 0.78
	// A value is a burst if it exceeds burstFactor times the normalQuantile of all values.
	normalQuantile, burstFactor = 0.85, 3
	// minCompressionGain decides whether the top of the scale becomes logarithmic. For that, the
	// highest burst must be at least this many times as high as the highest normal value.
	minCompressionGain = 2.5
)

// scale maps values to heights from 0 to 1. It is linear up to limit, and logarithmic from limit to
// top.
type scale struct {
	limit, top float64
	step       float64 // the distance between grid lines
}

// newScale returns a scale that fits values, which has the highest value of each step. If integers
// is set, the grid lines are at least 1 apart.
func newScale(values []float64, integers bool) scale {
	positive := slices.DeleteFunc(slices.Clone(values), func(v float64) bool { return v <= 0 })
	if len(positive) == 0 {
		return scale{limit: 1, top: 1, step: 1}
	}
	slices.Sort(positive)
	top := positive[len(positive)-1]
	normal := burstFactor * positive[int(normalQuantile*float64(len(positive)-1))]
	limit := top
	for i := len(positive) - 1; limit > normal; i-- {
		limit = positive[i]
	}
	if top < minCompressionGain*limit {
		limit = top
	}
	s := scale{limit: limit, top: top, step: roundUpToNice(limit / 4)}
	if integers {
		s.step = max(s.step, 1)
	}
	s.limit = s.step * math.Ceil(limit/s.step-1e-9)
	s.top = max(s.top, s.limit)
	return s
}

// roundUpToNice rounds v up to 1, 2, 2.5 or 5 times a power of ten.
func roundUpToNice(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, n := range []float64{1, 2, 2.5, 5} {
		if v <= n*unit*(1+1e-9) {
			return n * unit
		}
	}
	return 10 * unit
}

// isCompressed reports whether the scale has a logarithmic part.
func (s scale) isCompressed() bool { return s.top > s.limit }

func (s scale) height(v float64) float64 {
	switch {
	case !s.isCompressed():
		return v / s.limit
	case v <= s.limit:
		return linearFraction * v / s.limit
	}
	return linearFraction + (1-linearFraction)*math.Log(v/s.limit)/math.Log(s.top/s.limit)
}

// ticks returns the values of the grid lines.
func (s scale) ticks() []float64 {
	var out []float64
	for i := range int(s.limit/s.step+0.5) + 1 {
		out = append(out, float64(i)*s.step)
	}
	return out
}

// formatAxisValue formats a value compactly: 0.25, 12, 3.4k, 120k, 1.5M.
func formatAxisValue(v float64) string {
	for _, unit := range []struct {
		size float64
		name string
	}{{1e9, "G"}, {1e6, "M"}, {1e3, "k"}} {
		if v >= 0.9995*unit.size {
			return formatThreeDigits(v/unit.size) + unit.name
		}
	}
	return formatThreeDigits(v)
}

// formatThreeDigits formats a value with three significant digits.
func formatThreeDigits(v float64) string {
	if v == 0 {
		return "0"
	}
	decimals := max(2-int(math.Floor(math.Log10(v)+1e-9)), 0)
	unit := math.Pow(10, float64(min(decimals, 3)))
	return strconv.FormatFloat(math.Round(v*unit)/unit, 'f', -1, 64)
}

// formatGrouped formats a value with all its integer digits, in groups of three.
func formatGrouped(v float64) string {
	if v < 1000 {
		return formatThreeDigits(v)
	}
	s := strconv.FormatFloat(v, 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "\u202f" + s[i:]
	}
	return s
}
