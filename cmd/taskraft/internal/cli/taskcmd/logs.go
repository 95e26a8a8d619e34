package taskcmd

import (
	"context"
	"iter"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// logsFlags are the flags of task logs.
type logsFlags struct {
	ids                       []uint64
	filter                    filterFlags
	grep                      string
	attempt, limit            int
	follow, ignoreCase, stale bool
}

func (f *logsFlags) consistency() client.ReadOption {
	if f.stale {
		return client.WithStale()
	}
	return client.WithLinearizable()
}

func (f *logsFlags) rows() settings.Table {
	return settings.Table{
		{Flag: "follow", Short: "f", Value: settings.Switch(&f.follow), Doc: "stream the output until the task finishes, then exit with its status"},
		{Flag: "attempt", Arg: "N", Value: settings.Int(&f.attempt, 1, 1<<30, nil), Doc: "only the output of this attempt, counted from 1"},
		{Flag: "grep", Arg: "TEXT", Whole: true, Value: settings.Text(&f.grep, checkNotBlank), Doc: "only lines of stored output that contain this plain text, as TASK:ATTEMPT:LINE", Example: "timeout"},
		{Flag: "ignore-case", Short: "i", Value: settings.Switch(&f.ignoreCase), Doc: "with --grep, match in any case"},
		{Flag: "limit", Arg: "N", Default: "100", Value: settings.Int(&f.limit, 0, 1<<40, nil), Doc: "maximum number of lines with --grep, or else of tasks; 0 for all"},
		{Flag: "stale", Value: settings.Switch(&f.stale), Doc: "read the stored output from any master, even without a leader"},
	}
}

func (f *logsFlags) check() []settings.Problem {
	problems := f.filter.check()
	conflict := func(is bool, where, problem string) {
		if is {
			problems = append(problems, settings.Problem{Where: where, Problem: problem, Do: "remove it"})
		}
	}
	conflict(f.follow && (f.attempt != 0 || f.grep != "" || f.stale || f.filter.String() != ""), "--follow", "given together with --attempt, --grep, --stale or a filter")
	conflict(f.ignoreCase && f.grep == "", "--ignore-case", "given without --grep")
	return problems
}

func taskLogsCommand(a *app.App) *cobra.Command {
	f := new(logsFlags)
	return a.Command(app.Spec{
		Use: "logs [ID] [flags]", Short: "Show or search the output of tasks, during or after their run",
		Long: `Show the output of all attempts of a task, or of the tasks that match a filter, newest task
first. Any gap in the output is reported on standard error, and the exit code is then 1. With
-f, the output is streamed until the task finishes, even across leader changes. Ctrl-C leaves
the task running. --grep searches the stored output.

On a terminal, only text, colours and line breaks are shown. Files and pipes receive every
byte.`,
		Example: "  taskraft task logs 1042\n  taskraft task logs -f 1042\n  taskraft task logs 1042 --attempt 1\n  taskraft task logs --queue import --since 7d --grep 'no such host'",
		Rows:    slices.Concat(f.rows(), settings.Table{a.RawRow()}, f.filter.rows(taskStates), a.Config.ClientRows()), Check: f.check,
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			if len(args) == 0 && (f.grep != "" || f.filter.table.AnySetByFlag()) {
				return nil
			}
			if f.filter.table.AnySetByFlag() {
				return []settings.Problem{{Where: "argument ID", Problem: "given together with a filter", Do: "remove one of them"}}
			}
			return taskarg.SingleIDArg(&f.ids, "taskraft task logs -f 1042")(cmd, args)
		},
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				switch {
				case f.grep != "":
					return grepLogs(ctx, a, c, f)
				case len(f.ids) == 0:
					return showManyLogs(ctx, a, c, f)
				case f.follow:
					return taskwait.FollowTask(ctx, a, c, f.ids[0])
				}
				return showLogs(ctx, a, c, f.ids[0], f)
			})
		},
	})
}

// showLogs prints the output that a task has produced so far.
func showLogs(ctx context.Context, a *app.App, c *client.Client, id uint64, flags *logsFlags) (err error) {
	p := taskwait.OutputPrinter{App: a, CheckAttemptsWithoutOutcome: true}
	// Use Follow where possible, because masters of every version support it.
	if flags.attempt == 0 && !flags.stale {
		err = taskwait.ForEachWithTimeout(ctx, a, func(ctx context.Context) iter.Seq2[client.Update, error] {
			return c.Follow(ctx, id, client.WithoutWaiting())
		}, p.PrintUpdate)
	} else {
		callCtx, cancel := a.CallContext(ctx)
		defer cancel()
		if p.Task, err = c.Get(callCtx, id, flags.consistency()); err != nil {
			return err
		}
		var attempts []*taskraftv1.AttemptOutput
		attempts, err = p.PrintStored(ctx, c, client.OutputSelector{Attempt: flags.attempt}, flags.consistency())
		if err == nil && flags.attempt != 0 {
			return p.FinishAttempt(ctx, c, flags.attempt, attempts, flags.consistency())
		}
	}
	if err != nil {
		return err
	}
	if !p.HasPrinted && taskwait.RecordedOutput(p.Task) == nil && len(p.Task.GetResult()) == 0 && p.Task.GetResultBlob() == "" {
		a.Info("taskraft: task %d has no output; it is %s", id, p.Task.GetState())
		if e := p.Task.GetError(); e != "" {
			a.Info("  error: %s", show.Clean(e))
		}
		if p.Task.GetSpec().GetKind() != taskarg.ProgramKind && taskwait.LastFence(p.Task) != 0 {
			a.Info("  hint: what a handler prints goes to its worker's log; to store output, use write (Python, TypeScript) or worker.Output (Go)")
		}
	} else if !p.HasPrinted && taskwait.RecordedOutput(p.Task) == nil {
		a.Info("taskraft: task %d has no stored output; this is its result. What a handler prints goes to its worker's log", id)
	}
	return p.Finish(ctx, c, flags.consistency())
}
