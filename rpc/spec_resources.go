package rpc

import (
	"maps"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// parseResources validates the resources that a task requests or a worker offers. It returns them
// sorted by name, so that equal maps have equal digests.
func (v *violations) parseResources(field string, in map[string]uint64) []*fsmpb.Amount {
	if len(in) == 0 {
		return nil
	}
	if len(in) > fsm.MaxAmounts {
		v.add(field, "got %d names, want at most %d", len(in), fsm.MaxAmounts)
		return nil
	}
	out := make([]*fsmpb.Amount, 0, len(in))
	for _, name := range slices.Sorted(maps.Keys(in)) {
		if name == "" || len(name) > maxLabelKeyBytes || strings.ContainsFunc(name, isControl) {
			v.add(field, "name %s: want 1 to %d bytes without control characters", quoted(name), maxLabelKeyBytes)
		}
		out = append(out, &fsmpb.Amount{Name: name, Amount: in[name]})
	}
	return out
}

// logAmountsToMap converts resource amounts from their log form. It returns nil if there are none.
func logAmountsToMap(in []*fsmpb.Amount) map[string]uint64 {
	if len(in) == 0 {
		return nil
	}
	out := make(map[string]uint64, len(in))
	for _, a := range in {
		out[a.GetName()] = a.GetAmount()
	}
	return out
}

// usedResources returns how much of each of a worker's resources its tasks are using, or nil if the
// worker offers none.
func usedResources(r *fsm.Session) map[string]uint64 {
	out := amountsToMap(r.Has)
	for i, a := range r.Has {
		out[a.Name] = r.Taken[i]
	}
	return out
}

// amountsToMap converts resource amounts from the state machine's form. It returns nil if there are
// none.
func amountsToMap(in []fsm.Amount) map[string]uint64 {
	if len(in) == 0 {
		return nil
	}
	out := make(map[string]uint64, len(in))
	for _, a := range in {
		out[a.Name] = a.N
	}
	return out
}
