package dashboard

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// resourceUsage is a resource that the tasks of a worker share, with the amount in use (Taken) and
// the capacity (Has).
type resourceUsage struct {
	Name, Taken, Has string
	Load             int // the percentage of the capacity that is in use
}

// Shared returns the usage of each of the worker's resources, sorted by name.
func (w workerView) Shared() (out []resourceUsage) {
	for _, name := range slices.Sorted(maps.Keys(w.GetHas())) {
		has, taken := w.GetHas()[name], w.GetTaken()[name]
		load := int(min(100*float64(taken)/float64(max(has, 1)), 100))
		out = append(out, resourceUsage{name, quantity.FormatAmount(taken), quantity.FormatAmount(has), load})
	}
	return out
}
