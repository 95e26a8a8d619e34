package taskcmd

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// changeGroups combines the concurrent calls of a fanout.Calls into calls of client.ChangeMany. One such
// call is in flight at a time, and the ids that arrive meanwhile form the next group. Calls whose order
// matters are never concurrent, so they never share a group.
type changeGroups struct {
	app    *app.App
	client *client.Client
	action client.Action

	sending sync.Mutex // held while a group is in flight

	mu    sync.Mutex
	open  *changeGroup // the group that takes further ids, or nil
	isOff bool         // every task needs its own call
}

type changeGroup struct {
	ids     []uint64
	done    chan struct{} // closed when the following fields are final
	changed map[uint64]*taskraftv1.Task
	err     error
}

// newChangeGroups returns the groups for an action on count tasks.
func newChangeGroups(a *app.App, c *client.Client, action client.Action, count int) *changeGroups {
	isOff := count <= fanout.SerialCalls || action.Kind == taskraftv1.TaskAction_TASK_ACTION_UNSPECIFIED
	return &changeGroups{app: a, client: c, action: action, isOff: isOff}
}

// try changes a task as part of a group. If it returns neither a task nor an error, the task is
// unchanged, and needs its own call.
func (g *changeGroups) try(ctx context.Context, id uint64) (*taskraftv1.Task, error) {
	group, isFirst := g.join(id)
	if group == nil {
		return nil, nil
	}
	if isFirst {
		g.send(ctx, group)
	}
	<-group.done
	return group.changed[id], group.err
}

// join adds an id to the open group, and returns that group, or nil if groups are off. The caller must
// send a group whose first id it has added.
func (g *changeGroups) join(id uint64) (_ *changeGroup, isFirst bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isOff {
		return nil, false
	}
	if g.open == nil {
		g.open = &changeGroup{done: make(chan struct{}), changed: make(map[uint64]*taskraftv1.Task)}
	}
	g.open.ids = append(g.open.ids, id)
	return g.open, len(g.open.ids) == 1
}

func (g *changeGroups) send(ctx context.Context, group *changeGroup) {
	defer close(group.done)
	g.sending.Lock()
	defer g.sending.Unlock()
	g.mu.Lock()
	g.open = nil
	g.mu.Unlock()

	ctx, cancel := g.app.CallContext(ctx)
	defer cancel()
	action := g.action
	action.IDs = group.ids
	tasks, err := g.client.ChangeMany(ctx, action)
	if rejectsGroups(err) {
		g.mu.Lock()
		g.isOff = true
		g.mu.Unlock()
		return
	}
	group.err = err
	for _, t := range tasks {
		group.changed[t.GetId()] = t
	}
}

// rejectsGroups reports whether the masters have rejected a group before it had any effect, for a reason
// that the tasks' own calls may not meet, or explain better.
func rejectsGroups(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Code == codes.Unimplemented || e.Code == codes.PermissionDenied || e.Code == codes.InvalidArgument || e.Reason == reason.LevelRefused)
}
