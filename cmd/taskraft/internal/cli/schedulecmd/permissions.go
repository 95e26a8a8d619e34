package schedulecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// callerPermissions holds the roles of the caller's token. The masters check permissions for one
// schedule at a time, so a command that changes several schedules checks all of them here first.
type callerPermissions struct {
	tokenName string
	roles     rights.Rights
}

// loadCallerPermissions fetches the caller's roles. It returns nil if the caller may do everything,
// or if its roles cannot be checked locally.
func loadCallerPermissions(ctx context.Context, a *app.App) (perms *callerPermissions, err error) {
	if !a.Caller.UsesTLS() {
		return nil, nil
	}
	err = a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
		identity, err := t.WhoAmI(ctx)
		// Roles from a newer version cannot be parsed, so the masters must check them.
		if may, parseErr := rights.Parse(identity.GetMay()); parseErr == nil && !may.Everywhere(rights.Admin) {
			perms = &callerPermissions{identity.GetToken(), may}
		}
		return err
	})
	return perms, err
}

func hasCode(err error, code codes.Code) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == code
}

// checkPermissions returns an error if the caller's token does not allow the whole change.
func checkPermissions(ctx context.Context, a *app.App, c *client.Client, change scheduleChange) error {
	perms, err := loadCallerPermissions(ctx, a)
	if perms == nil {
		return err
	}
	// A dry run is allowed even for a token that cannot submit to any queue. Such a token needs the
	// read role instead, so that the old and new payloads can be compared.
	preview := change.dryRun && !perms.roles.Somewhere(rights.Submit)
	readOld := func(ctx context.Context, i int) (*taskraftv1.Schedule, error) {
		return c.Schedule(ctx, change.apply[i].Name, 1)
	}
	err = change.forEach(ctx, a, true, readOld, func(i int, old *taskraftv1.Schedule, err error) error {
		s, task := change.apply[i], change.specs[i].GetTask()
		hidden := hasCode(err, codes.PermissionDenied)
		if err != nil && !hidden && !isScheduleNotFound(err) {
			return err
		}
		switch {
		case preview && hidden:
		case preview && old != nil:
			err = perms.requireRole(rights.Read, old.GetSpec().GetTask(), "compare schedule "+s.Name)
		case preview:
			err = nil
		default:
			err = perms.checkSubmit(s.Name, task)
			if err == nil && hidden {
				err = fmt.Errorf("token %s may not update schedule %s, which it has not created: that requires the operate role on the schedule's queue", perms.tokenName, s.Name)
			}
			if err == nil && perms.belongsToOtherToken(old) {
				action := "update schedule " + s.Name + ", which it has not created"
				if err = perms.requireRole(rights.Operate, old.GetSpec().GetTask(), action); err == nil {
					err = perms.requireRole(rights.Operate, task, action)
				}
			}
		}
		if err != nil {
			return exit.NotAllowed(s.location.WrapError(err))
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, s := range change.remove {
		if !preview && perms.belongsToOtherToken(s) {
			if err := perms.requireRole(rights.Operate, s.GetSpec().GetTask(), "delete schedule "+s.GetName()+", which it has not created"); err != nil {
				return exit.NotAllowed(err)
			}
		}
	}
	return nil
}

// checkSubmit returns an error unless the token may submit a schedule's task and its callbacks.
func (p *callerPermissions) checkSubmit(schedule string, task *taskraftv1.TaskSpec) error {
	role := rights.Submit
	if task.GetKind() == taskarg.ProgramKind {
		role = rights.Command
	}
	if err := p.requireRole(role, task, "apply schedule "+schedule); err != nil {
		return err
	}
	for _, callback := range slices.Concat(task.GetOnSuccess(), task.GetOnDead(), task.GetFollowUp()) {
		if err := p.checkSubmit(schedule, callback); err != nil {
			return err
		}
	}
	return nil
}

// belongsToOtherToken reports whether a schedule is known to have been created by another token.
// The masters do not name the creator, but they hide the payload from every other token that cannot
// read the queue, and a command task always has a payload.
func (p *callerPermissions) belongsToOtherToken(s *taskraftv1.Schedule) bool {
	task := s.GetSpec().GetTask()
	return task.GetKind() == taskarg.ProgramKind && len(task.GetPayload()) == 0 && !p.roles.May(rights.Read, taskQueue(task))
}

func (p *callerPermissions) requireRole(role rights.Role, task *taskraftv1.TaskSpec, action string) error {
	if queue := taskQueue(task); !p.roles.May(role, queue) {
		return fmt.Errorf("token %s may not %s: that requires the %s role on queue %s: taskraft token allow %[1]s --may %[3]s:%[4]s", p.tokenName, action, role, queue)
	}
	return nil
}

func taskQueue(task *taskraftv1.TaskSpec) string { return cmp.Or(task.GetQueue(), fsm.DefaultQueue) }
