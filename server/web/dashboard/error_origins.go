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
	// originSampleSize is how many of the newest dead tasks in a group are checked for a common
	// underlying failure.
	originSampleSize = 20
	// maxOriginDepth limits how many levels of child tasks are searched for the failure that a
	// workflow's error came from.
	maxOriginDepth = 16
)

// deadGroup is a group of dead tasks that have the same queue, kind and error. If they are
// workflows that failed because of a step or a child task, origin is that underlying failure.
type deadGroup struct {
	*fsm.DeadGroup
	origin *errorOrigin
}

// cause returns the id of the error under which the Errors page lists these dead tasks.
func (g deadGroup) cause() causeID {
	if g.origin != nil {
		return g.origin.causeID
	}
	return newCauseID(g.Kind, g.Error)
}

// errorOrigin is the underlying failure that made a workflow fail: an error of one of its steps, or
// of a child task. It is immutable.
type errorOrigin struct {
	causeID
	message string
	step    string // the name of the failed step; "" if a child task has failed instead
	// queues has the queues of the child tasks through which the error was traced. A viewer must be
	// allowed to read all of them.
	queues []string
}

// originKey is the key under which the underlying failure of a group of dead tasks is cached. It
// changes when the group gains or loses a task.
type originKey struct {
	deadGroupID, exampleTaskID uint64
	count                      int
}

// findGroupOrigin returns the underlying failure that the newest dead tasks of a group have in
// common, or nil. Tasks in one group can have different underlying failures, because they are
// grouped by their own error, and different steps can lead to the same error.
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
