package quantity

import (
	"cmp"
	"maps"
	"slices"
)

// maxWeightsShown is the number of weights that are displayed to users. The API returns all of
// them.
const maxWeightsShown = 10

// Heaviest returns the names with the greatest weights in descending order, and the number of names
// that it omits.
func Heaviest(weights map[string]uint32) (names []string, more int) {
	names = slices.SortedFunc(maps.Keys(weights), func(a, b string) int {
		return cmp.Or(cmp.Compare(weights[b], weights[a]), cmp.Compare(a, b))
	})
	shown := min(len(names), maxWeightsShown)
	return names[:shown], len(names) - shown
}
