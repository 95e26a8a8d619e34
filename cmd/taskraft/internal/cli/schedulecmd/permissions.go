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
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// scheduleToken is the caller's token. The masters check it for one schedule at a time, so a command that
// changes several checks all of them first.
type scheduleToken struct {
	name string
	may  rights.Rights
}

// callerToken returns nil if the caller may do everything.
func callerToken(ctx context.Context, a *app.App) (token *scheduleToken, err error) {
	if !a.Caller.UsesTLS() {
		return nil, nil
	}
	err = a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
		who, err := t.WhoAmI(ctx)
		if hasCode(err, codes.Unimplemented) { // a master without tokens
			return nil
		}
		// Roles of a later version cannot be parsed, and are left to the masters.
		if may, unknown := rights.Parse(who.GetMay()); unknown == nil && !may.Everywhere(rights.Admin) {
			token = &scheduleToken{who.GetToken(), may}
		}
		return err
	})
	return token, err
}

func hasCode(err error, code codes.Code) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == code
}

// checkPermissions returns an error if the caller's token does not allow the whole change.
func checkPermissions(ctx context.Context, a *app.App, c *client.Client, change scheduleChange) error {
	token, err := callerToken(ctx, a)
	if token == nil {
		return err
	}
	// A token that cannot submit at all can still preview a change, if it can compare the payloads.
	preview := change.dryRun && !token.may.Somewhere(rights.Submit)
	for i, s := range change.apply {
		task := change.specs[i].GetTask()
		callCtx, cancel := a.CallContext(ctx)
		old, err := c.Schedule(callCtx, s.Name, 1)
		cancel()
		hidden := hasCode(err, codes.PermissionDenied)
		if err != nil && !hidden && !scheduleIsGone(err) {
			return err
		}
		switch {
		case preview && hidden:
		case preview && old != nil:
			err = token.want(rights.Read, old.GetSpec().GetTask(), "compare schedule "+s.Name)
		case preview:
			err = nil
		default:
			err = token.maySubmit(s.Name, task)
			if err == nil && hidden {
				err = fmt.Errorf("token %s may not update schedule %s, which it has not created: that requires the operate role on the schedule's queue", token.name, s.Name)
			}
			if err == nil && token.foreign(old) {
				action := "update schedule " + s.Name + ", which it has not created"
				if err = token.want(rights.Operate, old.GetSpec().GetTask(), action); err == nil {
					err = token.want(rights.Operate, task, action)
				}
			}
		}
		if err != nil {
			return exit.NotAllowed(s.at.WrapError(err))
		}
	}
	for _, s := range change.remove {
		if !preview && token.foreign(s) {
			if err := token.want(rights.Operate, s.GetSpec().GetTask(), "delete schedule "+s.GetName()+", which it has not created"); err != nil {
				return exit.NotAllowed(err)
			}
		}
	}
	return nil
}

// maySubmit checks a schedule's task and its callbacks.
func (t *scheduleToken) maySubmit(schedule string, task *taskraftv1.TaskSpec) error {
	role := rights.Submit
	if task.GetKind() == taskcmd.ProgramKind {
		role = rights.Command
	}
	if err := t.want(role, task, "apply schedule "+schedule); err != nil {
		return err
	}
	for _, callback := range slices.Concat(task.GetOnSuccess(), task.GetOnDead()) {
		if err := t.maySubmit(schedule, callback); err != nil {
			return err
		}
	}
	return nil
}

// foreign reports whether a schedule is known to be another token's. The masters do not name its creator, but
// they hide the payload from all others who cannot read the queue, and a command always has one.
func (t *scheduleToken) foreign(s *taskraftv1.Schedule) bool {
	task := s.GetSpec().GetTask()
	return task.GetKind() == taskcmd.ProgramKind && len(task.GetPayload()) == 0 && !t.may.May(rights.Read, taskQueue(task))
}

func (t *scheduleToken) want(role rights.Role, task *taskraftv1.TaskSpec, action string) error {
	if queue := taskQueue(task); !t.may.May(role, queue) {
		return fmt.Errorf("token %s may not %s: that requires the %s role on queue %s: taskraft token allow %[1]s --may %[3]s:%[4]s", t.name, action, role, queue)
	}
	return nil
}

func taskQueue(task *taskraftv1.TaskSpec) string { return cmp.Or(task.GetQueue(), fsm.DefaultQueue) }
