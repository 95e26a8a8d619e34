package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// dryRunTaskCount is how many tasks a dry run lists, as in the masters' previews.
const dryRunTaskCount = 20

// errStopSearch ends a search early.
var errStopSearch = errors.New("stop the search")

// bulkDeletion deletes the finished tasks that match a filter. The masters have no such operation, so
// it lists the tasks once to count them, and again to delete them. It keeps no list of their ids.
type bulkDeletion struct {
	app    *app.App
	client *client.Client
	filter string

	preview         *taskraftv1.PreviewTasksResponse
	archived, sagas int       // the counted tasks that are archived, and that are DEAD inside a saga
	parents         int       // the counted tasks that have called child tasks
	lastFinishTime  time.Time // a task that has finished later was not counted

	deleted   uint64
	printedAt time.Time
}

// deletionRound counts what one pass over the matches has found.
type deletionRound struct {
	seen, deleted, rejected uint64
	awaited                 uint64 // the rejected tasks that a workflow or a dependent still needs
	firstRejection          error
}

// deleteMatches runs `task delete` with a filter.
func deleteMatches(ctx context.Context, a *app.App, c *client.Client, f *bulkFlags) error {
	if f.dryRun {
		defer a.DeferWarnings()()
	}
	d := &bulkDeletion{app: a, client: c, filter: f.filterExpr(), preview: new(taskraftv1.PreviewTasksResponse)}
	unfinished, err := countUnfinished(ctx, a, c, f)
	if err != nil {
		return err
	}
	if !hasStateTerm(d.filter) {
		d.filter = client.TaskFilter{States: finishedStates}.String() + " AND " + d.filter
	}
	if err := d.count(ctx); err != nil {
		return err
	}
	d.printRemarks(unfinished)
	op := bulkOperation{confirmFlags: f.confirmFlags, noun: "matching task", verb: "delete", pastVerb: "deleted"}
	if f.dryRun {
		return op.printDryRun(a, d.preview)
	}
	if err := op.confirm(a, d.preview); err != nil {
		return err
	}
	err = d.deleteAll(ctx)
	printErr := printCount(a, d.deleted)
	a.Info("%s deleted", op.formatCount(d.deleted))
	return cmp.Or(err, printErr)
}

// countUnfinished returns how many unfinished tasks match the flags. A list hides the queues in which
// a token has no role, so this also checks the permission, which is that of a bulk cancellation.
func countUnfinished(ctx context.Context, a *app.App, c *client.Client, f *bulkFlags) (uint64, error) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	n, err := c.CountLive(ctx, f.filterExpr())
	// The masters check the permission before they reject a filter that selects finished tasks. The
	// list reports every other mistake in the filter.
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == codes.InvalidArgument {
		return 0, nil
	}
	return n, err
}

// visitFinished calls visit for each finished task that matches, newest first.
func (d *bulkDeletion) visitFinished(ctx context.Context, visit func(*taskraftv1.Task) error) error {
	_, _, err := searchTasks(ctx, d.app, d.client, client.Search{Filter: d.filter}, 0, func(t *taskraftv1.Task) error {
		if t.GetFinishTime() == nil { // --filter can name any state
			return nil
		}
		return visit(t)
	}, client.WithLinearizable())
	return err
}

func (d *bulkDeletion) count(ctx context.Context) error {
	return d.visitFinished(ctx, func(t *taskraftv1.Task) error {
		d.preview.Count++
		if len(d.preview.Tasks) < dryRunTaskCount {
			d.preview.Tasks = append(d.preview.Tasks, t)
		}
		if t.GetArchived() {
			d.archived++
		}
		if t.GetInSaga() && t.GetState() == taskraftv1.TaskState_DEAD {
			d.sagas++
		}
		if slices.ContainsFunc(t.GetSteps(), func(s *taskraftv1.Step) bool { return s.GetKind() == taskraftv1.StepKind_STEP_CALL }) {
			d.parents++
		}
		if finished := t.GetFinishTime().AsTime(); finished.After(d.lastFinishTime) {
			d.lastFinishTime = finished
		}
		return nil
	})
}

// printRemarks prints what the user should know before confirming.
func (d *bulkDeletion) printRemarks(unfinished uint64) {
	if unfinished > 0 {
		d.app.Info("skipping %s: only finished tasks can be deleted", phrase.Plural(int(unfinished), "unfinished task"))
	}
	if d.archived > 0 {
		d.app.Info("the matches include %s", phrase.Plural(d.archived, "archived task"))
	}
	if d.parents > 0 {
		d.app.Info("the matches include %s with child tasks, which are deleted too, in any queue, and are not counted", phrase.Plural(d.parents, "workflow"))
	}
	if d.sagas > 0 {
		d.app.Warn("the matches include %s inside a saga, whose compensations will not run after a deletion", phrase.Plural(d.sagas, "DEAD workflow"))
	}
}

// deleteAll deletes the counted tasks. One deletion can permit another, as for a workflow and its child
// task, so rejected tasks get another round for as long as tasks disappear.
func (d *bulkDeletion) deleteAll(ctx context.Context) error {
	if d.preview.GetCount() == 0 {
		return nil
	}
	d.printedAt = time.Now()
	for previous := new(deletionRound); ; {
		round, err := d.deleteOnce(ctx)
		if err != nil {
			d.app.Info("the deletion has stopped: run the command again to delete the remaining tasks")
			return err
		}
		if round.seen < previous.rejected { // child tasks were deleted with their workflows
			d.deleted += min(previous.rejected-round.seen, previous.awaited)
		}
		switch {
		case round.rejected == 0:
			return nil
		case round.deleted == 0 || (previous.rejected > 0 && round.rejected >= previous.rejected):
			return exit.With(exit.Conflict, "finish or cancel the tasks that need them, and run the command again",
				"%s cannot be deleted yet, for example: %w", phrase.Plural(int(round.rejected), "matching task"), round.firstRejection)
		}
		previous = round
	}
}

// wasCounted reports whether a finished task has matched at the time of the count. Newer tasks begin
// to match a filter with a relative time.
func (d *bulkDeletion) wasCounted(t *taskraftv1.Task) bool {
	newest := d.preview.GetTasks()[0]
	return t.GetId() <= newest.GetId() && !t.GetFinishTime().AsTime().After(d.lastFinishTime)
}

// deleteOnce tries to delete each of the counted tasks that still exists.
func (d *bulkDeletion) deleteOnce(ctx context.Context) (*deletionRound, error) {
	round := new(deletionRound)
	var searchErr error
	ids := func(yield func(uint64) bool) {
		searchErr = d.visitFinished(ctx, func(t *taskraftv1.Task) error {
			if !d.wasCounted(t) || yield(t.GetId()) {
				return nil
			}
			return errStopSearch
		})
	}
	calls := deletionCalls(d.app, d.client, int(d.preview.GetCount()), func(_ uint64, err error) error { return d.record(round, err) })
	err := calls.Run(ctx, d.app, ids)
	return round, cmp.Or(err, searchErr)
}

// record counts the result of one deletion, and prints the progress. It returns an error that does not
// concern only that task.
func (d *bulkDeletion) record(round *deletionRound, err error) error {
	round.seen++
	switch {
	// A task that is gone since it was listed has usually been deleted with its workflow.
	case err == nil, exit.HasReason(err, reason.Forgotten):
		round.deleted++
		d.deleted++
	case exit.HasReason(err, reason.TaskAwaited):
		round.awaited++
		fallthrough
	case exit.HasReason(err, reason.NotTerminal), exit.HasReason(err, reason.BatchUnfinished):
		round.rejected++
		round.firstRejection = cmp.Or(round.firstRejection, err)
	default:
		return err
	}
	if time.Since(d.printedAt) >= app.ProgressInterval {
		d.printedAt = time.Now()
		d.app.Info("%d of %d deleted", d.deleted, d.preview.GetCount())
	}
	return nil
}
