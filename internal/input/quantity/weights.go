package quantity

import (
	"cmp"
	"maps"
	"slices"
)

// maxWeightsShown is how many weights people see; the API has all.
const maxWeightsShown = 10

// Heaviest returns the names with the greatest weights, greatest first, and how many more there are.
func Heaviest(weights map[string]uint32) (names []string, more int) {
	names = slices.SortedFunc(maps.Keys(weights), func(a, b string) int {
		return cmp.Or(cmp.Compare(weights[b], weights[a]), cmp.Compare(a, b))
	})
	shown := min(len(names), maxWeightsShown)
	return names[:shown], len(names) - shown
}
