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
	originSampleSize = 20 // the newest tasks of a group that are compared
	maxOriginDepth   = 16 // levels of child tasks
)

// deadGroup is a group of dead tasks. If the tasks only propagated their error, origin is where it
// came from.
type deadGroup struct {
	*fsm.DeadGroup
	origin *errorOrigin
}

// cause returns the id of the cause that the group belongs to.
func (g deadGroup) cause() causeID {
	if g.origin != nil {
		return g.origin.causeID
	}
	return newCauseID(g.Kind, g.Error)
}

// errorOrigin is the failed try of a step, or the failed child task, that made a workflow fail. It
// is immutable.
type errorOrigin struct {
	causeID
	message string
	step    string   // "" unless the origin is a try
	queues  []string // the queues of the child tasks that were read to find it
}

// originKey is the cache key of a group's origin. It changes when the group gains or loses a task.
type originKey struct {
	deadGroupID, exampleTaskID uint64
	count                      int
}

// findGroupOrigin returns the origin that a group's newest tasks have in common, or nil. They may
// have none in common, because the state machine groups tasks by their own error, which can be the
// same for different steps.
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

// findOrigin traces the error of a dead task down through its child tasks. It returns nil if t is
// nil or the error is the task's own.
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
		if child == nil || child.State != fsm.Dead { // the child was removed or retried, but the step has a copy of its error
			return newOrigin(t.Kind, strings.TrimPrefix(step.Error, fsm.Dead.String()+": "), "")
		}
		queues = append(queues, child.Queue)
		o = newOrigin(child.Kind, cmp.Or(child.Error, child.Reason), "")
		t = child
	}
	return o
}
