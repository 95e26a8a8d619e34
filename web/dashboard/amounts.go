package dashboard

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// resourceUsage is something that the tasks of a worker share.
type resourceUsage struct {
	Name, Taken, Has string
	Load             int // percent
}

// Shared is how much is in use of what the worker has.
func (w workerView) Shared() (out []resourceUsage) {
	for _, name := range slices.Sorted(maps.Keys(w.GetHas())) {
		has, taken := w.GetHas()[name], w.GetTaken()[name]
		load := int(min(100*float64(taken)/float64(max(has, 1)), 100))
		out = append(out, resourceUsage{name, quantity.FormatAmount(taken), quantity.FormatAmount(has), load})
	}
	return out
}
