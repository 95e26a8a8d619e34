package rpc

import (
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxUnserved is how many different needs of a queue's tasks are listed.
const maxUnserved = 20

// toAPIUnserved converts what waits for a worker.
func toAPIUnserved(in []fsm.Unserved) []*taskraftv1.Unserved {
	var out []*taskraftv1.Unserved
	for _, u := range in[:min(len(in), maxUnserved)] {
		x := &taskraftv1.Unserved{Kind: u.Kind, Program: u.Program, Tasks: uint64(u.Tasks), Needs: amountsToMap(u.Needs)}
		for _, label := range u.Require {
			if x.Require == nil {
				x.Require = make(map[string]string, len(u.Require))
			}
			x.Require[label.Key] = label.Value
		}
		out = append(out, x)
	}
	return out
}

// describeUnmetNeeds says what a ready task needs that no worker at its queue has; "" if one has it.
func describeUnmetNeeds(m *fsm.Machine, t *fsm.Task) string {
	u, waits := m.WaitsForWorker(t)
	if !waits {
		return ""
	}
	needs := []string{"queue " + t.Queue}
	if u.Kind != "" {
		needs = append(needs, "kind "+u.Kind)
	}
	if u.Program != "" {
		needs = append(needs, "program "+u.Program)
	}
	if u.Blobs {
		needs = append(needs, "a version with large values")
	}
	for _, label := range u.Require {
		needs = append(needs, "label "+label.Key+"="+label.Value)
	}
	for _, amount := range quantity.FormatAmounts(amountsToMap(u.Needs)) {
		needs = append(needs, "amount "+amount)
	}
	return strings.Join(needs, ", ")
}

// waitExplainer finds out why the tasks of one page do not start. Neighbours in a list are often alike, and
// share one search among the sessions.
type waitExplainer struct {
	m         *fsm.Machine
	last      *fsm.Task
	lastNeeds string // of last
}

func (w *waitExplainer) explain(t *fsm.Task) (needs, heldBy string) {
	if t.State != fsm.Ready {
		return "", fsm.HoldReason(t.WaitsForRoom().GetReason()).String()
	}
	if w.last == nil || !t.NeedsSameWorker(w.last) {
		w.last, w.lastNeeds = t, describeUnmetNeeds(w.m, t)
	}
	return w.lastNeeds, w.m.HeldBy(t).String()
}
