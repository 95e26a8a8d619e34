package dashboard

import (
	"cmp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/rpc/stateview"
)

const (
	originSampleSize = 20 // the newest tasks of a group
	maxOriginDepth   = 16 // child tasks
)

// deadGroup is a group of dead tasks, with the origin of their error if they have only passed it on.
type deadGroup struct {
	*fsm.DeadGroup
	origin *errorOrigin
}

// cause returns the group's row of the Errors page.
func (g deadGroup) cause() causeID {
	if g.origin != nil {
		return g.origin.causeID
	}
	return newCauseID(g.Kind, g.Error)
}

// errorOrigin is the failed try, or the failed child task, that a workflow has died of. It is frozen.
type errorOrigin struct {
	causeID
	message string
	step    string   // "" unless it is a try
	queues  []string // of the child tasks that were read to find it
}

// originKey changes when a group gains or loses a task.
type originKey struct {
	group, example uint64
	count          int
}

// findGroupOrigin returns the origin that a group's newest tasks have in common, or nil. The state machine groups them by
// their own error, which can be the same for different steps.
func findGroupOrigin(m stateview.View, g *fsm.DeadGroup) *errorOrigin {
	example, _ := m.Task(g.Example)
	common := findOrigin(m, example)
	if common == nil {
		return nil
	}
	for t := range takeFirst(m.Find(&fsmpb.TaskFilter{Queue: g.Queue, Group: g.ID}, 0), originSampleSize) {
		if o := findOrigin(m, t); o == nil || o.causeID != common.causeID {
			return nil
		}
	}
	return common
}

// findOrigin follows the error of a dead task, which may be nil, down through its child tasks. It returns nil if the error
// is the task's own.
func findOrigin(m stateview.View, t *fsm.Task) (o *errorOrigin) {
	var queues []string
	newOrigin := func(kind, message, step string) *errorOrigin {
		id := newCauseID(kind, cmp.Or(traceback.Title(message), noMessageTitle))
		return &errorOrigin{causeID: id, message: message, step: step, queues: slices.Clone(queues)}
	}
	for depth := 0; t != nil && depth < maxOriginDepth; depth++ {
		step := leader.FailureOrigin(t, t.Error)
		if step == nil {
			break
		}
		if step.Kind == fsm.StepFailure {
			return newOrigin(t.Kind, step.Error, step.Name)
		}
		child, _ := m.Task(step.Task)
		if child == nil || child.State != fsm.Dead { // it was removed or retried, but the call has a copy of its error
			return newOrigin(t.Kind, strings.TrimPrefix(step.Error, fsm.Dead.String()+": "), "")
		}
		queues = append(queues, child.Queue)
		o = newOrigin(child.Kind, cmp.Or(child.Error, child.Reason), "")
		t = child
	}
	return o
}
