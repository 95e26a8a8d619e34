package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/explain/effects"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// confirmFlags are the flags that decide whether a bulk operation is previewed.
type confirmFlags struct{ skipConfirm, dryRun bool }

func (f *confirmFlags) rows() settings.Table {
	return settings.Table{
		{Flag: "dry-run", Value: settings.Switch(&f.dryRun), Doc: "count the tasks that would be affected, list the newest, and change nothing"},
		{Flag: "yes", Short: "y", Value: settings.Switch(&f.skipConfirm), Doc: "do not ask for confirmation"},
	}
}

// bulkFlags are the flags that select the tasks of a command that takes either ids or a filter.
type bulkFlags struct {
	filterFlags
	all     bool
	canMove bool // the command has --to-queue
	confirmFlags
}

func (f *bulkFlags) rows(states []string, allDoc string) settings.Table {
	filters := f.filterFlags.rows(states)
	filters[slices.IndexFunc(filters, func(r *settings.Row) bool { return r.Flag == "request-id" })].Doc = requestIDDoc
	return slices.Concat(filters, settings.Table{
		{Flag: "all", Value: settings.Switch(&f.all), Doc: allDoc},
	}, f.confirmFlags.rows())
}

// parseIDs parses the task ids in args. It returns no ids if filter flags select the tasks, and the
// single id 0 for --request-id, which resolveName replaces.
func (f *bulkFlags) parseIDs(args []string, example string) ([]uint64, []settings.Problem) {
	switch {
	case f.filter.RequestID != "":
		return []uint64{0}, f.checkName(args)
	case len(args) > 0 && f.filter.Queue != "" && f.canMove:
		return nil, []settings.Problem{{Where: "--queue", Problem: "selects tasks, and is given together with ids", Do: "use --to-queue to move a task"}}
	case len(args) > 0 && f.dryRun:
		return nil, dryRunWithIDs
	}
	return parseIDsOrFlags(args, f.all || f.table.AnySetByFlag(), example+" (or select tasks with --queue, --label, … or --all)")
}

var dryRunWithIDs = []settings.Problem{{Where: "--dry-run", Problem: "given together with ids", Want: "filter flags", Do: "use taskraft task get to look at a task"}}

// filterExpr returns the filter expression. If no filter flag is set, the expression matches every
// task.
func (f *bulkFlags) filterExpr() string { return cmp.Or(f.String(), "id>=1") }

// bulkOperation describes a bulk cancel, kill, retry or update. The masters carry it out in the
// background, and the API calls it a sweep.
type bulkOperation struct {
	confirmFlags
	action         client.Action
	noun, plural   string // plural is needed only if adding an "s" is wrong
	verb, pastVerb string // such as "retry" and "retried"
	// count returns the number of matches. Unlike a preview, it reads no task.
	count func(context.Context) (uint64, error)
	start func(ctx context.Context, filter string) (sweep, count uint64, err error)

	matchCount uint64 // the result of count
}

func (s *bulkOperation) formatCount(n uint64) string {
	if n != 1 && s.plural != "" {
		return fmt.Sprintf("%d %s", n, s.plural)
	}
	return phrase.Plural(int(n), s.noun)
}

// describe returns the number of a preview's tasks, with the reasons why some are SCHEDULED.
func (s *bulkOperation) describe(p *taskraftv1.PreviewTasksResponse) string {
	if reasons := effects.DescribeScheduled(p.GetScheduledFor()); len(reasons) > 0 {
		return s.formatCount(p.GetCount()) + " (" + strings.Join(reasons, ", ") + ")"
	}
	return s.formatCount(p.GetCount())
}

// stopsTasks reports whether the operation cancels or kills its tasks.
func (s *bulkOperation) stopsTasks() bool {
	return s.action.Kind == taskraftv1.TaskAction_ACTION_CANCEL || s.action.Kind == taskraftv1.TaskAction_ACTION_KILL
}

// preview returns what the operation would do. It has only the number of matches if the tasks are to be
// stopped without delay, or if the leader runs the previous release.
func (s *bulkOperation) preview(ctx context.Context, a *app.App, c *client.Client) (*taskraftv1.PreviewTasksResponse, error) {
	callCtx, cancel := a.CallContext(ctx)
	defer cancel()
	n, err := s.count(callCtx) // also checks the permission for the operation itself
	s.matchCount = n
	matches := &taskraftv1.PreviewTasksResponse{Count: n}
	if err != nil || n == 0 || (s.stopsTasks() && s.skipConfirm && !s.dryRun) {
		return matches, err
	}
	callCtx, cancel = a.BulkContext(ctx, n)
	defer cancel()
	p, err := c.Preview(callCtx, s.action)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == codes.Unimplemented {
		return matches, nil
	}
	return p, err
}

// printSideEffects prints the related tasks of a preview, and the skipped ones.
func (s *bulkOperation) printSideEffects(a *app.App, p *taskraftv1.PreviewTasksResponse) {
	for _, g := range p.GetAffected() {
		if g.GetRelation() == taskraftv1.TaskRelation_RELATION_SELECTED {
			continue
		}
		noun := "task"
		if g.GetState() != taskraftv1.TaskState_TASK_STATE_UNSPECIFIED {
			noun = g.GetState().String() + " task"
		}
		a.Info("also %s in %s: %s", phrase.Plural(int(g.GetCount()), noun), cmp.Or(g.GetQueue(), "other queues"), effects.DescribeRelation(g.GetRelation(), s.action.Kind))
	}
	if text := effects.DescribeSagas(p); text != "" {
		a.Info("%s", text)
	}
	for _, skipped := range p.GetSkipped() {
		a.Info("%s", effects.DescribeSkipped(skipped))
	}
}

// printDryRun lists the newest tasks of a preview, and prints its counts.
func (s *bulkOperation) printDryRun(a *app.App, p *taskraftv1.PreviewTasksResponse) (err error) {
	if len(p.GetTasks()) > 0 {
		list := taskview.NewTaskList(a)
		for _, t := range p.GetTasks() {
			err = errors.Join(err, list.Add(t))
		}
		err = errors.Join(err, list.Close())
	}
	s.printSideEffects(a, p)
	a.Info("%s, nothing was %s", s.describe(p), s.pastVerb)
	return err
}

// confirm asks whether to apply the operation to the tasks of a preview, and returns an error unless the
// user agrees.
func (s *bulkOperation) confirm(a *app.App, p *taskraftv1.PreviewTasksResponse) error {
	if p.GetCount() > 0 && !s.skipConfirm && !a.Confirm(s.verb+" "+s.describe(p)+"?") {
		return exit.With(exit.Error, "{same} --yes", "nothing was %s", s.pastVerb)
	}
	return nil
}

// run previews the operation, and asks for confirmation on a terminal. It then applies the operation to the
// tasks of the preview, waits for the masters to finish it, and prints how many tasks were changed.
func (s *bulkOperation) run(ctx context.Context, a *app.App, c *client.Client) error {
	if s.dryRun {
		defer a.DeferWarnings()()
	}
	p, err := s.preview(ctx, a, c)
	switch {
	case err != nil:
		return err
	case s.dryRun:
		return s.printDryRun(a, p)
	}
	s.printSideEffects(a, p)
	if err := s.confirm(a, p); err != nil {
		return err
	}
	var sweep *taskraftv1.Sweep
	var handled uint64
	// Even without matches, a retry brings back the dependents that an interrupted retry has left.
	if p.GetCount() > 0 || s.action.Kind == taskraftv1.TaskAction_ACTION_RETRY {
		callCtx, cancel := a.BulkContext(ctx, p.GetCount())
		defer cancel()
		id, matched, err := s.start(callCtx, cmp.Or(p.GetFilter(), s.action.Filter))
		if err != nil {
			return err
		}
		if sweep, err = awaitSweep(ctx, a, c, id, s); err != nil {
			return err
		}
		handled = taskview.HandledCount(sweep, matched)
	}
	err = printCount(a, handled)
	a.Info("%s %s", s.formatCount(handled), s.pastVerb)
	if n := sweep.GetEnded(); n > 0 && p.GetCount() > 0 {
		a.Info("%s had finished or changed in the meantime", s.formatCount(n))
	}
	return err
}

// awaitSweep polls the bulk operation (sweep) with the given id until it has finished, and prints
// its progress.
func awaitSweep(ctx context.Context, a *app.App, c *client.Client, id uint64, op *bulkOperation) (*taskraftv1.Sweep, error) {
	const pollInterval, progressInterval = 50 * time.Millisecond, 2 * time.Second
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for printedAt := time.Now(); ; {
		callCtx, cancel := a.CallContext(ctx)
		s, err := c.Sweep(callCtx, id)
		cancel()
		if err != nil || s.GetFinishTime() != nil {
			return s, err
		}
		if time.Since(printedAt) >= progressInterval {
			printedAt = time.Now()
			a.Info("%d of %d %s", s.GetCancelled()+s.GetChanged(), s.GetMatched(), op.pastVerb)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			a.Info("the cluster continues to %s the remaining tasks", op.verb)
			return nil, ctx.Err()
		}
	}
}

// parseIDsOrFlags parses the arguments of a command that takes either task ids or filter flags, but
// not both. example is the command line to suggest if neither is given.
func parseIDsOrFlags(args []string, hasFilterFlags bool, example string) ([]uint64, []settings.Problem) {
	switch {
	case len(args) > 0 && hasFilterFlags:
		return nil, []settings.Problem{{Where: "argument ID", Problem: "given together with filter flags", Want: "one of them", Do: "choose one"}}
	case len(args) == 0 && !hasFilterFlags:
		return nil, app.MissingArg("ID", example)
	}
	ids, bad := app.ParseIDs(args)
	// A repeated id counts once. Otherwise a task that dies again at once would be retried twice.
	seen := make(map[uint64]bool, len(ids))
	return slices.DeleteFunc(ids, func(id uint64) bool {
		isRepeated := seen[id]
		seen[id] = true
		return isRepeated
	}), bad
}

// newBulkRetry returns the operation that retries the tasks that match a filter.
func newBulkRetry(c *client.Client, flags confirmFlags, noun, filter string, o client.RetryOptions) *bulkOperation {
	return &bulkOperation{
		confirmFlags: flags, noun: noun, verb: "retry", pastVerb: "retried",
		action: client.Action{Kind: taskraftv1.TaskAction_ACTION_RETRY, Filter: filter, Changes: o.Changes, Alone: o.Alone && !o.Dependents},
		count:  func(ctx context.Context) (uint64, error) { return c.CountRetry(ctx, filter, o) },
		start:  func(ctx context.Context, filter string) (uint64, uint64, error) { return c.RetryAll(ctx, filter, o) },
	}
}
