package runcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/placeholder"
)

// runFlags are the flags of `taskraft run`.
type runFlags struct {
	task    submitcmd.Flags // the options that run shares with submit
	inputs  inputFlags
	files   fileFlags
	collect runs.CollectFlags

	command                      []string
	shell, workerDir             bool
	dir, customPlaceholder, name string
	env                          []string
	jobs                         int
	dryRun, detach, again        bool
	onInterrupt                  string

	resume bool
	// resumeRow is the definition of --resume. It records whether the value came from the flag or
	// from the environment variable.
	resumeRow *settings.Row
}

// isFireAndForget reports whether this invocation starts a run whose results the user may never
// fetch. That is the case if it has --detach, no --return, and no --resume on its command line.
// Such an invocation must start a new run instead of attaching to a finished one, such as that of
// the night before.
func (f *runFlags) isFireAndForget() bool {
	return f.detach && len(f.files.returned) == 0 && !(f.resume && f.resumeRow.Origin().Kind == "flag")
}

// resumes reports whether a finished run that is partly done should be continued.
func (f *runFlags) resumes() bool { return f.resume && !f.again && !f.isFireAndForget() }

// runTaskOptions are the flags of submit that mean the same for every task of a run.
var runTaskOptions = []string{"queue", "needs", "require", "timeout", "max-attempts", "backoff", "priority", "at", "after", "expires-in", "label", "stdin"}

func (f *runFlags) rows() settings.Table {
	own := settings.Table{
		{Flag: "replace", Short: "I", Arg: "TEXT", Value: settings.Text(&f.customPlaceholder, nil), Doc: "placeholder to use instead of {}", Example: "%"},
		{Flag: "shell", Value: settings.Switch(&f.shell), Doc: "run the command as a shell script, for pipes and redirection; implied if the command is one quoted string"},
		{Flag: "dir", Arg: "DIR", Whole: true, Value: settings.Text(&f.dir, nil), Doc: "working directory on the workers; may have placeholders (default the current directory)"},
		{Flag: "worker-dir", Value: settings.Switch(&f.workerDir), Doc: "run in each worker's own directory, for workers that do not share yours"},
		{Flag: "env", Arg: "NAME[=VALUE]", List: true, Whole: true, Value: settings.List(&f.env, nil), Doc: "set an environment variable, or pass on yours; the value may have placeholders; may be repeated", Example: "SEED={}"},
		{Flag: "jobs", Short: "j", Arg: "N", Value: settings.Int(&f.jobs, 0, 1<<30, nil), Doc: "concurrency limit: run at most N tasks at a time, across all workers (default every free slot)"},
		{Flag: "max-failures", Arg: "N", Value: settings.Int(&f.collect.MaxFailures, 1, 1<<40, nil), Doc: "cancel the remaining tasks when N have failed"},
		{Flag: "drain", Value: settings.Switch(&f.collect.Drain), Doc: "with --max-failures: let the running tasks finish"},
		{Flag: "keep-order", Short: "k", Value: settings.Switch(&f.collect.Ordered), Doc: "print the output in the order of the inputs"},
		{Flag: "follow", Value: settings.Switch(&f.task.Follow), Doc: "print the output while the command runs, as on a terminal; with inputs, the same as --line-buffer"},
		{Flag: "line-buffer", Value: settings.Switch(&f.collect.Live), Doc: "print whole lines of output while the tasks run"},
	}
	f.resumeRow = &settings.Row{Flag: "resume", Env: app.ResumeVariable, Value: settings.Switch(&f.resume), Doc: "if the last run of the same command has partly failed, run only the inputs that have not succeeded"}
	control := settings.Table{
		{Flag: "dry-run", Value: settings.Switch(&f.dryRun), Doc: "print the commands without running them"},
		{Flag: "detach", Value: settings.Switch(&f.detach), Doc: "print the batch id and exit without waiting"},
		{Flag: "on-interrupt", Arg: "cancel|detach", Default: "cancel", Value: settings.Text(&f.onInterrupt, settings.OneOf("cancel", "detach")), Doc: "what Ctrl-C does with the unfinished tasks"},
		f.resumeRow,
		{Flag: "again", Value: settings.Switch(&f.again), Doc: "start over instead of continuing an earlier run of the same command, which is cancelled"},
		{Flag: "name", Arg: "NAME", Value: settings.Text(&f.name, nil), Doc: "name of the batch; runs with different names are separate (default the command)"},
	}
	shared := f.task.TaskRows()
	shared.Find("timeout").Doc = "timeout for each attempt (default 30d)"
	shared.Find("max-attempts").Doc = "number of attempts, including the first; one that is lost with its worker does not count (default 1)"
	for _, flag := range runTaskOptions {
		control = append(control, shared.Find(flag))
	}
	return slices.Concat(f.inputs.rows(), own, f.files.rows(), f.collect.Rows(), control)
}

// Command returns `taskraft run`.
func Command(a *app.App) *cobra.Command {
	f := new(runFlags)
	return a.Command(app.Spec{
		Use: "run [flags] [--] COMMAND… [::: INPUT…]…", Short: "Run a command for many inputs on many machines, like GNU parallel",
		Long: `Run a command once for each input, in parallel on all workers, and print each
task's output when it finishes. Without inputs, the command runs once. Without a
command, each input is a shell command.

Commands run in the current directory, which the workers must share. With
--basefile, --transferfile or --return, each runs in a temporary directory
instead, and files of up to 16 MiB travel through the cluster. They are sent and
collected only while this command is attached. --detach needs room for all input
files, and the same command line without it collects the returned files. Other
files that a command creates or changes there are discarded, with a warning.

Inputs follow ::: as arguments, or :::: as files of lines. Several sources give every combination,
and :::+ or ::::+ pairs a source with the previous one. If there is no source, a command with {}
reads lines from standard input. Placeholders:

  {}       the input                  {/}     its base name
  {.}      without its extension      {//}    its directory
  {#}      the input's number         {/.}    its base name without extension
  {1} {2}  the value of one source    {NAME}  a column of --each-row

Without a placeholder, the input is appended. A value is always one argument and never shell code,
also with --shell or bash -c. A placeholder is rejected where the shell would evaluate it: in
arithmetic, a subscript, eval, trap or the script of a nested shell. Other programs that run an
argument as code, such as ssh or python -c, are not checked, and neither is what a script does
with a value that it has stored in a variable.

The run survives the loss of a master, a worker and this command. Ctrl-C cancels it, and any other
signal detaches. Either way, the same command line continues the run from any machine, and tasks
that have succeeded do not run again. If the inputs have changed and overlap with those of an
unfinished run, nothing starts. Once the end of a run has been reported, the same command line starts
a new one. After failures, --resume runs only the rest instead, and a terminal asks which you want.

Commands get the worker's environment. Pass your variables with --env NAME, and an activated
virtual environment with --env PATH.

Exit codes: 0 if every task succeeded and all output was printed, 3 if any task failed, otherwise
4 if any was cancelled, and 1 if output is missing.`,
		Example: `  taskraft run -- convert {} -resize 50% out/{/} ::: in/*.jpg
  taskraft run --each-line urls.txt --keep-order -- curl -sS {} > pages.txt
  taskraft run --each-row sweep.csv --needs gpu=1 -- ./train.py --lr {lr}
  taskraft run --transferfile {} --return {}.gz -- gzip {} ::: *.log
  find . -name '*.log' -print0 | taskraft run -0 -j 4 'gzip < {} > {}.gz'`,
		Rows: slices.Concat(f.rows(), settings.Table{a.RawRow()}, a.DataRows()), Queue: &f.task.Queue,
		WantsUsage: func(cmd *cobra.Command, args []string) bool {
			return len(args) == 0 && cmd.Flags().NFlag() == 0 && app.IsTerminal(a.In)
		},
		Args: f.checkArgs, Check: f.check,
		Run: func(ctx context.Context, _ []string) error {
			if err := f.checkProgram(); err != nil {
				return err
			}
			warnOfTypos(a, f)
			if f.dryRun {
				return printCommands(a, f)
			}
			p, err := planRun(a, f)
			if err != nil {
				return err
			}
			defer p.close()
			if p.total == 0 {
				a.Info("taskraft: there are no inputs, so nothing runs")
				return nil
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				return (&runner{app: a, client: c, flags: f, plan: p}).run(ctx)
			})
		},
	})
}

func (f *runFlags) checkArgs(_ *cobra.Command, args []string) []settings.Problem {
	f.command, f.inputs.words = app.CutInputs(args)
	// Reject --dry-run among the inputs. It would be taken as an input, and all commands would
	// really run.
	if slices.Contains(f.inputs.words, "--dry-run") || slices.Contains(f.inputs.words, "--dryrun") {
		return []settings.Problem{{Where: "--dry-run", Problem: "comes after :::, where it would be an input", Do: "put it before the command"}}
	}
	return taskarg.CheckArgv(args)
}

func (f *runFlags) check() (out []settings.Problem) {
	for _, c := range []struct {
		both        bool
		flag, other string
	}{
		{f.again && f.resume && f.resumeRow.Origin().Kind == "flag", "resume", "again"},
		{f.workerDir && f.dir != "", "worker-dir", "dir"},
		{f.files.hasFiles() && f.dir != "", "dir", "basefile, --transferfile or --return"},
		{f.files.hasFiles() && f.workerDir, "worker-dir", "basefile, --transferfile or --return"},
		{f.detach && f.collect.MaxFailures > 0, "detach", "max-failures"},
		{f.detach && f.collect.Results != "", "detach", "results"},
		{f.task.Follow && (f.detach || f.collect.Results != ""), "follow", "detach or --results"},
		{f.collect.Live && (f.detach || f.collect.Results != ""), "line-buffer", "detach or --results"},
	} {
		if c.both {
			out = append(out, settings.Problem{Where: "--" + c.flag, Problem: "given together with --" + c.other, Want: "one of them", Do: "choose one"})
		}
	}
	if f.files.returnDir != "" && len(f.files.returned) == 0 {
		out = append(out, settings.Problem{Where: "--return-dir", Problem: "given without --return", Do: "add --return FILE"})
	}
	if placeholder.Parse(placeholder.Command{Dir: f.files.returnDir + strings.Join(f.files.base, " ")}, placeholder.Options{}).NeedsInput() {
		out = append(out, settings.Problem{Where: "--basefile, --return-dir", Problem: "take no placeholders", Do: "put them into --transferfile or --return"})
	}
	if f.collect.Drain && f.collect.MaxFailures == 0 {
		out = append(out, settings.Problem{Where: "--drain", Problem: "given without --max-failures", Do: "add --max-failures N"})
	}
	if placeholder.Parse(placeholder.Command{Dir: f.collect.Results}, placeholder.Options{}).NeedsInput() {
		out = append(out, settings.Problem{Where: "--results", Problem: "takes no placeholders", Do: "name one directory, or redirect in the command, as in 'sort {} > out/{/}'"})
	}
	if _, taken := f.task.Labels[runs.InputLabel]; taken {
		out = append(out, settings.Problem{Where: "--label", Problem: "the label " + runs.InputLabel + " holds each task's input", Do: "use another key"})
	}
	return out
}
