package taskcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

// retryFlags are the flags that control what a retry includes.
type retryFlags struct {
	skipDependents, atOnce bool
	fromStart, keepSteps   bool
	fromStep               string
}

func (f *retryFlags) options() client.RetryOptions {
	return client.RetryOptions{Alone: f.skipDependents, AtOnce: f.atOnce, FromStep: f.fromStep, FromStart: f.fromStart, KeepSteps: f.keepSteps}
}

// skipDependentsRow returns the setting for --alone, which excludes dependent tasks from the retry.
func (f *retryFlags) skipDependentsRow() *settings.Row {
	return &settings.Row{Flag: "alone", Value: settings.Switch(&f.skipDependents), Doc: "do not retry dependent tasks that were cancelled because these tasks did not succeed"}
}

// payloadFlags are the flags that replace the payload of a retried task.
type payloadFlags struct {
	text, file, contentType string
	argv                    []string
	sources                 settings.Table
}

func (f *payloadFlags) rows() settings.Table {
	f.sources = settings.Table{
		{Flag: "payload", Arg: "TEXT", Whole: true, Bytes: true, Value: settings.Text(&f.text, nil), Doc: "new payload, for a single task"},
		{Flag: "payload-file", Arg: "FILE|-", Value: settings.Path(&f.file), Doc: "read the new payload from a file, or from stdin with -"},
	}
	return append(slices.Clip(f.sources), &settings.Row{Flag: "content-type", Arg: "TYPE", Value: settings.Text(&f.contentType, nil), Doc: "content type of the new payload (default the task's)"})
}

func (f *payloadFlags) isSet() bool { return f.sources.AnySetByFlag() || len(f.argv) > 0 }

func (f *payloadFlags) check(ids []uint64) []settings.Problem {
	switch {
	case f.sources[:1].AnySetByFlag() && f.file != "", f.sources.AnySetByFlag() && len(f.argv) > 0:
		return []settings.Problem{{Where: "--payload", Problem: "more than one new payload", Want: "one of --payload, --payload-file and a command", Do: "choose one"}}
	case f.contentType != "" && !f.sources.AnySetByFlag():
		return []settings.Problem{{Where: "--content-type", Problem: "given without a payload", Do: "add --payload or --payload-file"}}
	case f.isSet() && len(ids) != 1:
		return []settings.Problem{{Where: "argument ID", Problem: "a new payload is for a single task", Want: "one id", Do: "retry the tasks one by one"}}
	}
	return nil
}

// buildRetryPayload returns the new payload that the flags specify for a task, or nil if they
// specify none.
func buildRetryPayload(ctx context.Context, a *app.App, c *client.Client, id uint64, f *payloadFlags) (*client.Payload, error) {
	if !f.isSet() {
		return nil, nil
	}
	if len(f.argv) == 0 {
		data, err := taskarg.ReadPayload(a, []byte(f.text), f.file)
		return &client.Payload{Data: data, ContentType: f.contentType}, err
	}
	callCtx, cancel := a.CallContext(ctx)
	defer cancel()
	old, err := c.Get(callCtx, id)
	if err == nil {
		old, err = taskview.LoadBlobs(ctx, a, c, old)
	}
	if err != nil {
		return nil, err
	}
	var fresh client.Task
	if err := taskarg.SetProgram(&fresh, &cmdpayload.Payload{Argv: f.argv}); err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage // keep every field of the old command except argv
	if old.GetSpec().GetKind() != fresh.Kind || json.Unmarshal(old.GetSpec().GetPayload(), &fields) != nil {
		return nil, exit.BadArguments(fmt.Sprintf("task %d does not run a command", id), "give its new payload with --payload or --payload-file")
	}
	if err := json.Unmarshal(fresh.Payload, &fields); err != nil {
		return nil, err
	}
	data, err := json.Marshal(fields)
	return &client.Payload{Data: data}, err
}

func taskRetryCommand(a *app.App) *cobra.Command {
	var ids []uint64
	f := new(retryFlags)
	changes := new(changeFlags)
	payload := new(payloadFlags)
	bulk := &bulkFlags{canMove: true}
	single := settings.Table{
		{Flag: "at-once", Value: settings.Switch(&f.atOnce), Doc: "run without waiting for the tasks' own dependencies, and even if their workflow has gone on without them or --from keeps compensated steps or drops a compensation that is owed"},
		{Flag: "from", Arg: "STEP", Value: settings.Text(&f.fromStep, nil), Doc: "redo this workflow step and all that came after it, under new step keys", Example: "charge"},
		{Flag: "from-start", Value: settings.Switch(&f.fromStart), Doc: "redo all steps of a workflow, under new step keys"},
		{Flag: "keep-steps", Value: settings.Switch(&f.keepSteps), Doc: "keep all recorded steps of a workflow, although it gets a new payload"},
	}
	return a.Command(app.Spec{
		Use: "retry ID… | FLAGS [-- COMMAND]", Short: "Retry DEAD or CANCELLED tasks, optionally with changes",
		Long: `Retry the DEAD or CANCELLED tasks with the given ids, or all DEAD tasks that match the filter
flags. Dependent tasks that were cancelled because these tasks did not succeed are retried
too. Each task waits for its parents again. With a filter, the number of matches is shown
first, and on a terminal you are asked to confirm.

A retry can change the same options as taskraft task update. A single task can also get a
new payload, or a new command after --. A task that has never started keeps a start time that
is still ahead, unless you add --now.

A workflow resumes with its recorded steps and its child tasks, and repeats none of them.
Use --from to redo a step. With the name of a signal, it drops all signals of that name
and their answers, and the workflow waits for new ones. If a saga has compensated, --from
needs --at-once if it keeps earlier or parallel steps, because they may have been undone.
It also needs --at-once while a compensation has yet to succeed, except for a failed step of
that compensation which the task's error lists. No other work is then redone.
Recorded steps hold results of the old payload, so a new payload for such a workflow needs
--from, --from-start or --keep-steps.

A retry also brings back archived tasks, and their dependents.`,
		Example: `  taskraft task retry 1042
  taskraft task retry 1042 --timeout 1h --payload '{"to": "ada@example.org"}'
  taskraft task retry 1043 -- convert in.png out.jpg
  taskraft task retry --label tenant=7 --since 2h --to-queue slow --yes`,
		Rows: slices.Concat(settings.Table{f.skipDependentsRow()}, single, changes.rows(), settings.Table{changes.keepStartTimeRow()}, payload.rows(), bulk.rows(taskStates[5:], "all DEAD tasks in the cluster"), a.DataRows()),
		Args: func(cmd *cobra.Command, args []string) (bad []settings.Problem) {
			if dash := cmd.ArgsLenAtDash(); dash > 0 {
				args, payload.argv = args[:dash], args[dash:]
			}
			ids, bad = bulk.parseIDs(args, "taskraft task retry 1042")
			if bad != nil {
				return bad
			}
			if len(ids) == 0 && single.AnySetByFlag() {
				bad = append(bad, settings.Problem{Where: "--at-once, --from, --from-start, --keep-steps", Problem: "given together with filter flags", Want: "task ids", Do: "name the tasks"})
			}
			if (f.fromStart && f.keepSteps) || (f.fromStep != "" && (f.fromStart || f.keepSteps)) {
				bad = append(bad, settings.Problem{Where: "--from, --from-start, --keep-steps", Problem: "more than one is given", Want: "one of them", Do: "choose one"})
			}
			return append(bad, payload.check(ids)...)
		},
		Check: func() []settings.Problem { return append(changes.check(), bulk.check()...) },
		Run: func(ctx context.Context, _ []string) error {
			if err := bulk.resolveName(ctx, a, ids); err != nil {
				return err
			}
			o := f.options()
			o.Changes = changes.toChanges()
			if len(ids) > 0 {
				return retryEach(ctx, a, ids, o, payload)
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				start := time.Now()
				warnAboutMatches(ctx, a, c, bulk.filterExpr(), taskStates[5:6], o.Changes.Queue)
				err := newBulkRetry(c, bulk.confirmFlags, "matching task", bulk.filterExpr(), o).run(ctx, a, c)
				if err == nil && !bulk.dryRun {
					taskview.ReportSkippedArchived(ctx, a, c, bulk.filterExpr(), start)
				}
				return err
			})
		},
	})
}
