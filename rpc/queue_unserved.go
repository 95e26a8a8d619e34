package rpc

import (
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// toAPIUnserved converts the groups of tasks that no current worker can run.
func toAPIUnserved(in []fsm.Unserved) []*taskraftv1.Unserved {
	var out []*taskraftv1.Unserved
	for _, u := range in[:min(len(in), fsm.MaxUnserved)] {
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

// describeUnmetNeeds lists the requirements of a ready task if no worker of its queue meets them.
// Otherwise it returns "".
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
	if u.Compensation {
		needs = append(needs, "a version that compensates cancelled sagas")
	}
	for _, label := range u.Require {
		needs = append(needs, "label "+label.Key+"="+label.Value)
	}
	for _, amount := range quantity.FormatAmounts(amountsToMap(u.Needs)) {
		needs = append(needs, "amount "+amount)
	}
	return strings.Join(needs, ", ")
}

// waitExplainer determines why the tasks of one page of a list have not started. Finding out
// whether any worker can run a task requires a search of the workers' sessions. Adjacent tasks
// often have the same requirements, so waitExplainer caches the result of the latest search.
type waitExplainer struct {
	m          *fsm.Machine
	cachedTask *fsm.Task
	// cachedNeeds lists the requirements of cachedTask that no worker meets, as describeUnmetNeeds
	// returns them.
	cachedNeeds string
}

// explain returns two reasons why a task is waiting, either of which may be "". needs lists the
// task's requirements if no worker meets them. heldBy names what holds the task back, such as a
// paused queue or a concurrency limit. For a task that is not ready, heldBy is the reason why the
// creation of its child tasks is deferred.
func (w *waitExplainer) explain(t *fsm.Task) (needs, heldBy string) {
	if t.State != fsm.Ready {
		return "", fsm.HoldReason(t.WaitsForRoom().GetReason()).String()
	}
	if w.cachedTask == nil || !t.NeedsSameWorker(w.cachedTask) {
		w.cachedTask, w.cachedNeeds = t, describeUnmetNeeds(w.m, t)
	}
	return w.cachedNeeds, w.m.HeldBy(t).String()
}
