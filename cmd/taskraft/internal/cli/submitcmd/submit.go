package submitcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
)

// Flags are the flags of `taskraft submit`.
type Flags struct {
	Queue, kind, contentType string
	payload, payloadFile     string
	files                    []string
	dryRun, Stdin            bool
	resume                   resumePosition
	priority                 int32
	prioritySet              bool
	delay                    time.Duration
	at                       time.Time
	timeout                  time.Duration
	maxAttempts              int
	backoff                  []time.Duration
	requestID                string
	concurrencyKey           string
	unique, uniqueUntil      string
	replace                  bool
	maxDebounceDelay         time.Duration
	require, Labels          map[string]string
	Needs                    map[string]uint64
	expiresIn, retain        time.Duration
	deadline                 time.Duration
	count                    int
	after                    []uint64
	runIfDependencyFails     bool
	batch                    string
	wait, Follow             bool
	completeOutput           bool
	keepResults              time.Duration
	waitTimeout              time.Duration
	argv                     []string
	broadcast                broadcastFlags
}

// Rows returns the settings for all flags of submit, bound to f.
func (f *Flags) Rows() settings.Table { return slices.Concat(f.TaskRows(), f.broadcast.rows()) }

// TaskRows returns the settings for the flags that do not concern broadcasts, bound to f.
func (f *Flags) TaskRows() settings.Table {
	const month = 30 * 24 * time.Hour
	return settings.Table{
		{Flag: "queue", Short: "q", Arg: "QUEUE", Value: settings.Text(&f.Queue, app.CheckQueue), Doc: `queue to submit to (default "default")`},
		{Flag: "kind", Arg: "KIND", Value: settings.Text(&f.kind, nil), Doc: "task kind, which selects the worker's handler"},
		{Flag: "payload", Arg: "TEXT", Whole: true, Bytes: true, Value: settings.Text(&f.payload, nil), Doc: "payload to pass to the handler"},
		{Flag: "payload-file", Arg: "FILE|-", Value: settings.Path(&f.payloadFile), Doc: "read the payload from a file, or from stdin with -"},
		{Flag: "stdin", Value: settings.Switch(&f.Stdin), Doc: "pass standard input to the command, as text in its payload"},
		{Flag: "content-type", Arg: "TYPE", Value: settings.Text(&f.contentType, nil), Doc: "content type of the payload"},
		{Flag: "file", Short: "f", Arg: "FILE|-", List: true, Whole: true, Value: settings.Paths(&f.files), Doc: "submit the tasks in a JSON, YAML, CSV or TSV file, or from stdin with -; may be repeated"},
		{Flag: "continue", Arg: "PLACE", Value: &f.resume, Doc: "with -f: resume an interrupted submit from the position that it printed"},
		{Flag: "dry-run", Value: settings.Switch(&f.dryRun), Doc: "print the tasks without submitting them"},
		{Flag: "priority", Arg: "N", Value: settings.Int(&f.priority, tasklimit.MinPriority, tasklimit.MaxPriority, &f.prioritySet), Doc: "priority from -100 to 100; higher runs first", Example: "10"},
		{Flag: "delay", Arg: "DURATION", Value: app.DelayValue{P: &f.delay}, Doc: "wait this long before starting; 0s or less means now", Example: "10m"},
		{Flag: "at", Arg: "TIME", Value: settings.Time(&f.at), Doc: "do not start before this time", Example: "2026-01-31T09:00:00Z"},
		{Flag: "timeout", Arg: "DURATION", Value: settings.Duration(&f.timeout, tasklimit.MinTimeout, tasklimit.MaxTimeout), Doc: "timeout for each attempt (default the queue's, or 1h)", Example: "5m"},
		{Flag: "max-attempts", Arg: "N", Value: settings.Int(&f.maxAttempts, tasklimit.MinMaxAttempts, tasklimit.MaxMaxAttempts, nil), Doc: "number of attempts, including the first, before the task is DEAD (default the queue's, or 3)"},
		{Flag: "backoff", Arg: "BASE,MAX", List: true, Value: app.BackoffValue(&f.backoff), Doc: "retry delay: exponential backoff from BASE up to MAX, with jitter (default the queue's, or 1s,10m)", Example: "1s,10m"},
		{Flag: "request-id", Arg: "ID", Value: settings.Text(&f.requestID, nil), Doc: "idempotency key: repeating a submit with the same key and content returns the same task"},
		{Flag: "require", Arg: "KEY=VALUE", List: true, Value: settings.JoinedPairs(&f.require, 16), Doc: "route the task to workers that have this label; may be repeated", Example: "gpu=a100"},
		{Flag: "needs", Arg: "NAME=AMOUNT", List: true, Value: settings.Amounts(&f.Needs, 8), Doc: "resources that the task reserves on its worker while it runs; may be repeated", Example: "gpu=1,mem=8GiB"},
		{Flag: "label", Arg: "KEY=VALUE", List: true, Value: settings.Pairs(&f.Labels, 16), Doc: "label to search by with taskraft task list --label; may be repeated", Example: "tenant=7"},
		{Flag: "concurrency-key", Arg: "KEY", Value: settings.Text(&f.concurrencyKey, nil), Doc: "key, such as a tenant, for the queue's per-key concurrency limit, rate limit and fair scheduling"},
		{Flag: "unique", Arg: "KEY", Value: settings.Text(&f.unique, nil), Doc: "deduplicate: if an unfinished task has this key, print its id instead of creating another"},
		{Flag: "unique-until", Arg: "start|terminal|resolved", Value: settings.Text(&f.uniqueUntil, settings.OneOf("start", "terminal", "resolved")), Doc: "hold the unique key until the task starts, until it finishes (the default), or also while it is DEAD (resolved)"},
		{Flag: "replace", Value: settings.Switch(&f.replace), Doc: "debounce, with --unique: replace the existing task and keep its id, or follow it with a new task if it has started"},
		{Flag: "at-latest", Arg: "DURATION", Value: settings.Duration(&f.maxDebounceDelay, tasklimit.MinAtLatest, tasklimit.MaxAtLatest), Doc: "with --replace: start no later than this long after the first submit, however often the task is replaced", Example: "1m"},
		{Flag: "expires-in", Arg: "DURATION", Value: settings.Duration(&f.expiresIn, tasklimit.MinExpiresIn, tasklimit.MaxExpiresIn), Doc: "cancel the task if it has not started within this time", Example: "1h"},
		{Flag: "deadline", Arg: "DURATION", Value: settings.Duration(&f.deadline, tasklimit.MinDeadline, tasklimit.MaxDeadline), Doc: "time limit of the whole task, with all attempts and waits; for a broadcast, when to give up on the remaining workers (default twice the timeout, at least 10m)", Example: "3d"},
		{Flag: "retain", Arg: "DURATION", Value: settings.Duration(&f.retain, tasklimit.MinRetain, tasklimit.MaxRetain), Doc: "how long to keep the finished task's record (default the queue's, or 24h); the queue's count and size limits also apply", Example: "24h"},
		{Flag: "after", Arg: "ID,…", List: true, Value: newIDListValue(&f.after), Doc: "dependencies: run after these tasks succeed; the task is cancelled if any of them does not", Example: "1042,1043"},
		{Flag: "after-run", Value: settings.Switch(&f.runIfDependencyFails), Doc: "with --after: run even if a dependency does not succeed"},
		{Flag: "batch", Arg: "NAME", Value: settings.Text(&f.batch, nil), Doc: "submit all tasks atomically as one named batch; --request-id then applies to the batch"},
		{Flag: "keep-results", Arg: "DURATION", Value: settings.Duration(&f.keepResults, time.Second, month), Doc: "with --batch: keep every result until this long after the batch has finished, whatever the queue's retention limits (default 1h, or none with --retain)", Example: "3d"},
		{Flag: "complete-output", Value: settings.Switch(&f.completeOutput), Doc: "keep all output, up to 1GiB, and slow the task down instead of dropping bytes; implied by --follow, and by --wait for a single command"},
		{Flag: "count", Arg: "N", Default: "1", Value: settings.Int(&f.count, 1, 10_000_000, nil), Doc: "submit this many identical tasks"},
		{Flag: "wait", Value: settings.Switch(&f.wait), Doc: "wait for the task, print its result, and exit with its status"},
		{Flag: "follow", Value: settings.Switch(&f.Follow), Doc: "stream the task's output, and exit with its status"},
		app.WaitRow(&f.waitTimeout),
	}
}

// ScheduleFlags lists the flags of submit that also apply to a schedule's task.
var ScheduleFlags = []string{"queue", "kind", "payload", "payload-file", "content-type", "priority", "delay", "timeout", "max-attempts", "backoff", "require", "needs", "label", "unique", "unique-until", "concurrency-key", "expires-in", "deadline", "retain", "complete-output", "broadcast", "acks", "late-joiners"}

// ScheduleRows returns the settings for the flags of submit that also apply to a schedule's task,
// bound to f.
func (f *Flags) ScheduleRows() settings.Table {
	rows := slices.DeleteFunc(f.Rows(), func(r *settings.Row) bool { return !slices.Contains(ScheduleFlags, r.Flag) })
	delay := rows.Find("delay") // a negative delay would ask for a start before the fire time
	delay.Value = settings.Duration(&f.delay, 0, tasklimit.MaxDelay)
	delay.Doc = "wait this long before starting"
	return rows
}

// Command returns `taskraft submit`.
func Command(a *app.App) *cobra.Command {
	f := new(Flags)
	return a.Command(app.Spec{
		Use: "submit [flags] [-- PROGRAM ARG…]", Short: "Submit (enqueue) tasks and print their ids",
		Long: `Submit (enqueue) one or more tasks and print their ids. Once an id is printed, the task is
on disk on a majority of the masters. With -- PROGRAM ARG…, the task runs that command,
without a shell, on a worker that allows it. To run a command in the current directory, or for
many inputs, use taskraft run.

-f reads tasks from JSON (a sequence or an array), YAML (documents or lists), or CSV or TSV
with a header row. Columns such as label.tenant and payload.to set nested keys. The keys are
the API's field names: queue, kind, payload (base64 or a JSON object), text, json, priority,
delay, run_at, timeout, max_attempts, backoff, expires_in, request_id, retain, require,
needs, labels, concurrency_key, unique_key, unique_until, on_existing, at_latest,
deadline, complete_output, traceparent, after, after_policy, on_success, on_dead, follow_up,
broadcast, and argv or cmd for a command. Files are validated completely before the first task
is submitted, and tasks are then sent in groups. With --batch, up to 100,000 tasks are submitted
atomically, and after_items can refer to other tasks by their position in the file, counting
from 0.

--follow streams the task's output, even across leader changes. Ctrl-C leaves the task
running and prints the command to follow it again.

--broadcast runs the task on every worker that currently has the given labels, in a slot
reserved for broadcasts. With --wait, each worker's result is printed as it arrives.

Exit codes with --wait and --follow: 0 SUCCEEDED, 3 DEAD, 4 CANCELLED, and 1 if the task
succeeded but a part of its output is missing.`,
		Example: `  taskraft submit --wait -- sha256sum /etc/hostname
  taskraft submit --broadcast role=web --wait -- uptime
  taskraft submit -q mail --kind send --payload '{"to":"a@example.org"}'
  seq 1000 | jq -c '{queue:"numbers",kind:"square",payload:{n:.}}' |
    taskraft submit -f -`,
		Rows: slices.Concat(f.Rows(), settings.Table{a.RawRow()}, a.DataRows()), Queue: &f.Queue,
		WantsUsage: func(cmd *cobra.Command, args []string) bool {
			given := slices.ContainsFunc(f.Rows(), func(r *settings.Row) bool { return cmd.Flags().Changed(r.Flag) })
			return !given && len(args) == 0 && app.IsTerminal(a.In) && app.IsTerminal(a.Out)
		},
		Args: f.checkArgs, Check: func() []settings.Problem { return append(f.Check(), checkFollow(a, f)...) },
		Run: func(ctx context.Context, _ []string) error {
			if past := time.Since(f.at); !f.at.IsZero() && past > time.Minute {
				a.Warn("--at: %s is in the past: the task can start immediately", f.at.Format(time.RFC3339))
			}
			if f.dryRun {
				return printDryRun(a, f)
			}
			warnAboutStdin(a, f)
			if len(f.files) > 0 && f.batch == "" {
				return submitFiles(ctx, a, f)
			}
			if a.Cluster != "" && a.Printer().IsHumanReadable() {
				a.Info("cluster %s", a.Cluster)
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if f.batch != "" {
					return submitBatch(ctx, a, c, f)
				}
				return submitFromFlags(ctx, a, c, f)
			})
		},
	})
}

// checkArgs validates the positional arguments. Those after -- are the program to run. With -f and
// without --, they are further files.
func (f *Flags) checkArgs(cmd *cobra.Command, args []string) []settings.Problem {
	dash := cmd.ArgsLenAtDash()
	if f.Stdin && (len(args) == 0 || len(f.files) > 0) {
		return []settings.Problem{{Where: "--stdin", Problem: "given without -- PROGRAM", Do: "use --payload-file - to pass standard input to a handler"}}
	}
	// Take the arguments as further files, because a shell expands -f *.jsonl to -f followed by
	// several names.
	if dash < 0 && len(f.files) > 0 {
		f.files = append(f.files, args...)
		return nil
	}
	if beforeDash := args[:max(dash, 0)]; (dash < 0 && len(args) > 0) || len(beforeDash) > 0 {
		return []settings.Problem{{
			Where: "arguments", Problem: "not a flag", Got: fmt.Sprintf("%q", args), Want: "-- PROGRAM ARG…",
			Do: "put -- before the command",
		}}
	}
	if dash < 0 {
		return nil
	}
	return f.SetProgram(args)
}

// SetProgram records the command line that followed --, and reports the flags that conflict with
// it.
func (f *Flags) SetProgram(args []string) []settings.Problem {
	f.argv = args
	if len(args) == 0 {
		return app.MissingArg("PROGRAM", "taskraft submit -- echo hello")
	}
	out := taskarg.CheckArgv(args)
	exclude := func(flag, problem string) {
		out = append(out, settings.Problem{Where: "--" + flag, Problem: problem, Want: "one of them", Do: "choose one"})
	}
	for flag, given := range map[string]bool{"payload": f.payload != "", "payload-file": f.payloadFile != "", "file": len(f.files) > 0} {
		if given {
			exclude(flag, "given together with -- PROGRAM")
		}
	}
	if f.kind != "" && f.kind != taskarg.ProgramKind {
		out = append(out, settings.Problem{Where: "--kind", Problem: "-- PROGRAM creates a task of kind " + taskarg.ProgramKind, Got: phrase.Quoted(f.kind), Want: taskarg.ProgramKind, Do: "remove it"})
	}
	return out
}

// Check reports conflicting flags, and flags that require another flag.
func (f *Flags) Check() []settings.Problem {
	var out []settings.Problem
	conflict := func(flag, other string) {
		out = append(out, settings.Problem{Where: "--" + flag, Problem: "given together with --" + other, Want: "one of them", Do: "choose one"})
	}
	if f.payload != "" && f.payloadFile != "" {
		conflict("payload", "payload-file")
	}
	if len(f.files) > 0 && (f.payload != "" || f.payloadFile != "") {
		conflict("file", "payload")
	}
	if f.delay != 0 && !f.at.IsZero() {
		conflict("delay", "at")
	}
	if f.uniqueUntil != "" && f.unique == "" {
		out = append(out, settings.Problem{Where: "--unique-until", Problem: "given without --unique", Want: "both", Do: "add --unique KEY"})
	}
	out = append(out, f.checkReplace()...)
	if f.unique != "" && f.count > 1 {
		conflict("unique", "count")
	}
	if f.unique != "" && len(f.files) > 0 {
		out = append(out, settings.Problem{Where: "--unique", Problem: "given together with --file", Want: "unique_key in each task", Do: "move it into the file"})
	}
	if f.requestID != "" && f.count > 1 && f.batch == "" {
		conflict("request-id", "count")
	}
	if len(f.files) > 0 && f.count > 1 {
		conflict("file", "count")
	}
	if f.Follow && f.wait {
		conflict("follow", "wait")
	}
	if f.Follow && f.count > 1 {
		conflict("follow", "count")
	}
	if f.Follow && len(f.files) > 0 {
		conflict("follow", "file")
	}
	if f.keepResults != 0 && f.batch == "" {
		out = append(out, settings.Problem{Where: "--keep-results", Problem: "given without --batch", Want: "both", Do: "add --batch NAME, or use --retain"})
	}
	if f.runIfDependencyFails && len(f.after) == 0 && len(f.files) == 0 {
		out = append(out, settings.Problem{Where: "--after-run", Problem: "given without --after", Do: "add --after with the ids of the dependencies"})
	}
	if len(f.files) > 0 && f.requestID != "" && f.batch == "" {
		out = append(out, settings.Problem{Where: "--request-id", Problem: "given together with --file", Want: "request_id in each task", Do: "move it into the file"})
	}
	if f.resume != (resumePosition{}) && (len(f.files) == 0 || f.batch != "") {
		out = append(out, settings.Problem{Where: "--continue", Problem: "only for --file without --batch", Do: "remove it: a batch is submitted atomically"})
	}
	return append(out, f.broadcast.check()...)
}

// checkFollow rejects --follow together with a machine-readable output format, because a task's
// output cannot be streamed in such a format.
func checkFollow(a *app.App, f *Flags) []settings.Problem {
	if !f.Follow || a.Printer().IsHumanReadable() {
		return nil
	}
	return []settings.Problem{{
		Where: "--follow", Problem: "given together with -o " + a.Config.Output, Want: "one of them",
		Do: "use --wait to get the result in that format",
	}}
}

// printsOutput reports whether the command prints its task's output after submitting the task.
func (f *Flags) printsOutput() bool {
	single := f.count == 1 && f.batch == "" && len(f.files) == 0 && !f.broadcast.selector.isSet
	return (f.Follow && f.batch == "") || (f.wait && single && (len(f.argv) > 0 || f.kind == taskarg.ProgramKind))
}

// BuildTask returns the task that the flags describe. It reads the payload from a file or from
// standard input if the flags specify that.
func BuildTask(a *app.App, f *Flags) (client.Task, error) {
	t := client.Task{
		Queue: f.Queue, Kind: f.kind, Payload: []byte(f.payload), ContentType: f.contentType,
		Delay: f.delay, RunAt: f.at, Timeout: f.timeout, MaxAttempts: f.maxAttempts,
		RequestID: f.requestID, ExpiresIn: f.expiresIn, Retain: f.retain,
		Require: f.require, Needs: f.Needs, Labels: f.Labels, ConcurrencyKey: f.concurrencyKey, UniqueKey: f.unique, UniqueUntilStart: f.uniqueUntil == "start",
		UniqueUntilResolved: f.uniqueUntil == "resolved",
		AtLatest:            f.maxDebounceDelay, Broadcast: f.broadcast.broadcast(f.deadline),
		After: f.after, AfterRun: f.runIfDependencyFails, CompleteOutput: f.completeOutput || f.printsOutput(),
	}
	if t.Broadcast == nil {
		t.Deadline = f.deadline
	}
	if f.replace {
		t.OnExisting = client.Replace
	}
	if f.batch != "" {
		t.RequestID = ""
	}
	if f.prioritySet {
		t.Priority = &f.priority
	}
	if len(f.backoff) > 0 {
		t.BackoffBase = f.backoff[0]
	}
	if len(f.backoff) > 1 {
		t.BackoffMax = f.backoff[1]
	}
	if len(f.argv) > 0 {
		stdin, err := ReadStdin(a, f.Stdin)
		if err == nil {
			err = taskarg.SetProgram(&t, &cmdpayload.Payload{Argv: f.argv, Stdin: stdin})
		}
		if err != nil {
			return t, err
		}
	}
	var err error
	t.Payload, err = taskarg.ReadPayload(a, t.Payload, f.payloadFile)
	return t, err
}

// ownTaskID returns the value of SubmittedBy for t: the id of the task whose command is calling the
// CLI, if t has a unique key.
func ownTaskID(a *app.App, t client.Task) uint64 {
	if t.UniqueKey == "" {
		return 0
	}
	id, _ := strconv.ParseUint(a.Getenv("TASKRAFT_TASK"), 10, 64) // 0 outside a task
	return id
}

// submitFromFlags submits --count copies of the task that the flags describe.
func submitFromFlags(ctx context.Context, a *app.App, c *client.Client, f *Flags) error {
	t, err := BuildTask(a, f)
	if err != nil {
		return err
	}
	s := newSubmitter(a, c, f)
	if f.count == 1 {
		if err := s.submitOne(ctx, t); err != nil {
			return err
		}
		return s.finish(ctx, f)
	}
	for range f.count {
		if err := s.add(ctx, t); err != nil {
			return s.abort(err)
		}
	}
	return s.finish(ctx, f)
}
