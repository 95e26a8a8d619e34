package workercmd

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/bind"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/worker"
	"github.com/taskraft/taskraft/worker/command"
)

// workerConfig holds the settings of `taskraft worker run`.
type workerConfig struct {
	id              string
	queues          []worker.Queue
	slots           int
	labels          map[string]string
	resources       map[string]uint64
	allowedPrograms []string
	passEnv         []string
	exitWhenDone    bool
	health          healthConfig
	drainTimeout    time.Duration
	ttl             time.Duration
	journal         string
	push            pushConfig
	post            postConfig
	limits          command.Limits
	announced       announcedLimits
	retryStatuses   []string
	sandbox         confineConfig

	processesRow *settings.Row
}

const workerIDPattern = `[A-Za-z0-9][A-Za-z0-9_.:@-]{0,127}`

// workerSetting completes r with the key worker.PATH in the configuration file, and a
// TASKRAFT_WORKER_ environment variable that is named after its flag.
func workerSetting(path string, r settings.Row) *settings.Row {
	r.Env = "TASKRAFT_WORKER_" + strings.ToUpper(strings.ReplaceAll(r.Flag, "-", "_"))
	return app.Setting("worker."+path, r)
}

func (w *workerConfig) rows() settings.Table {
	return slices.Concat(w.generalRows(), w.announced.rows(), w.post.rows(), w.limitRows(), w.sandbox.rows(), w.lifecycleRows(), w.health.rows(), w.push.rows())
}

func (w *workerConfig) generalRows() settings.Table {
	return settings.Table{
		workerSetting("id", settings.Row{
			Flag: "id", Arg: "ID", Value: settings.Text(&w.id, settings.Match("a worker's id", workerIDPattern)),
			Doc: "worker id (default generated from the host name, pid and a random number)", Example: "w1",
		}),
		workerSetting("queues", settings.Row{
			Flag: "queue", Arg: "QUEUE[=WEIGHT]", List: true, Default: "default", Value: app.QueueWeightsValue{P: &w.queues},
			Doc: "queue to take tasks from, with an optional weight; may be repeated", Example: "mail=3",
		}),
		workerSetting("slots", settings.Row{
			Flag: "slots", Arg: "N", Default: "8", Value: settings.Int(&w.slots, 1, 4096, nil), Doc: "worker concurrency: number of tasks to run at the same time",
		}),
		workerSetting("labels", settings.Row{
			Flag: "label", Arg: "KEY=VALUE", List: true, Value: settings.JoinedPairs(&w.labels, 16), Doc: "worker label, for routing; may be repeated", Example: "zone=a",
		}),
		workerSetting("has", settings.Row{
			Flag: "has", Arg: "NAME=AMOUNT", List: true, Value: settings.Amounts(&w.resources, 8),
			Doc: "resources that this worker offers; a task waits until enough are free; may be repeated", Example: "gpu=2,mem=64GiB",
		}),
		workerSetting("allow_commands", settings.Row{
			Flag: "allow-command", Arg: "PROGRAM", List: true, Value: programList{settings.List(&w.allowedPrograms, checkProgram), &w.allowedPrograms},
			Doc: "program that tasks are allowed to run; may be repeated; '*' allows all", Example: "/usr/bin/gzip",
		}),
		workerSetting("pass_env", settings.Row{
			Flag: "pass-env", Arg: "NAME", List: true, Value: settings.List(&w.passEnv, checkEnvPattern),
			Doc: "environment variable to pass to commands, or PREFIX_* for several; may be repeated", Example: "DATABASE_URL",
		}),
		workerSetting("retry_on_exit", settings.Row{
			Flag: "retry-on-exit", Arg: "STATUS", List: true, Value: settings.List(&w.retryStatuses, checkExitStatus),
			Doc: "retry a command only if it exits with one of these statuses (default all but 126 and 127)", Example: "75",
		}),
	}
}

// limitRows returns the settings that limit the resources of each command.
func (w *workerConfig) limitRows() settings.Table {
	w.processesRow = workerSetting("limit_processes", settings.Row{
		Flag: "limit-processes", Arg: "N", Value: settings.Int(&w.limits.Processes, 1, 1<<22, nil),
		Doc: "maximum processes and threads per command, including its children (Linux, with --cgroup)", Example: "100",
	})
	return settings.Table{
		workerSetting("limit_memory", settings.Row{
			Flag: "limit-memory", Arg: "SIZE", Value: settings.Size(&w.limits.Memory, 1<<20, 1<<50), Doc: "maximum address space per command (Linux)", Example: "2GiB",
		}),
		workerSetting("limit_cpu", settings.Row{
			Flag: "limit-cpu", Arg: "DURATION", Value: settings.Duration(&w.limits.CPU, time.Second, 30*24*time.Hour), Doc: "maximum CPU time per command, in whole seconds (Linux)", Example: "10m",
		}),
		workerSetting("limit_file_size", settings.Row{
			Flag: "limit-file-size", Arg: "SIZE", Value: settings.Size(&w.limits.FileSize, 1, 1<<50), Doc: "maximum size of a file that a command writes (Linux)", Example: "1GiB",
		}),
		workerSetting("limit_files", settings.Row{
			Flag: "limit-files", Arg: "N", Value: settings.Int(&w.limits.Files, 8, 1<<20, nil), Doc: "maximum open files per command (Linux)", Example: "256",
		}),
		w.processesRow,
	}
}

// lifecycleRows returns the settings for the worker's shutdown, its session TTL and its journal.
func (w *workerConfig) lifecycleRows() settings.Table {
	return settings.Table{
		workerSetting("exit_when_done", settings.Row{
			Flag: "exit-when-done", Value: settings.Switch(&w.exitWhenDone), Doc: "exit when the queues have no unfinished tasks, after running at least one task",
		}),
		workerSetting("drain_timeout", settings.Row{
			Flag: "drain-timeout", Arg: "DURATION", Default: "30s", Value: settings.Duration(&w.drainTimeout, time.Millisecond, 24*time.Hour),
			Doc: "graceful shutdown: how long running tasks have to finish after SIGTERM",
		}),
		workerSetting("ttl", settings.Row{
			Flag: "ttl", Arg: "DURATION", Value: settings.Duration(&w.ttl, time.Second, 24*time.Hour),
			Doc: "how long the masters wait for a heartbeat before requeuing this worker's tasks (default the masters' --session-ttl, 10s)", Example: "10s",
		}),
		workerSetting("journal", settings.Row{
			Flag: "journal", Arg: "FILE", Value: settings.Path(&w.journal), Doc: "append a JSON line to this file for every outcome that a master confirms; the file can be rotated at any time",
		}),
	}
}

func checkExitStatus(s string) error {
	if status, err := strconv.ParseUint(s, 10, 8); err != nil || status == 0 {
		return &settings.Invalid{Problem: "not the exit status of a failure", Want: "1 to 255"}
	}
	return nil
}

func checkProgram(s string) error {
	if s == "" || strings.ContainsRune(s, 0) {
		return &settings.Invalid{Problem: "not a program", Want: "a path, a name, or *"}
	}
	return nil
}

// programList is a settings.Value for a list of programs. It expands paths that start in the home
// directory.
type programList struct {
	settings.Value
	p *[]string
}

func (l programList) Set(texts []string) error {
	if err := l.Value.Set(texts); err != nil {
		return err
	}
	for i, name := range *l.p {
		path, err := settings.ExpandHome(name)
		if err != nil {
			return fmt.Errorf("%q: %w", name, err)
		}
		(*l.p)[i] = path
	}
	return nil
}

// checkEnvPattern accepts the name of an environment variable, or a prefix followed by *.
func checkEnvPattern(s string) error {
	if s == "" || strings.ContainsAny(strings.TrimSuffix(s, "*"), "=*\x00") {
		return &settings.Invalid{Problem: "not an environment variable name", Want: "NAME or PREFIX_*; the value comes from the worker's environment"}
	}
	return nil
}

// Command returns `taskraft worker`.
func Command(a *app.App) *cobra.Command {
	return a.Group("worker", "Run, list, drain and remove workers",
		workerRunCommand(a), workerAddCommand(a), workerListCommand(a), workerGetCommand(a), workerDrainCommand(a), workerRemoveCommand(a))
}

func workerRunCommand(a *app.App) *cobra.Command {
	w := new(workerConfig)
	rows, masters := w.rows(), a.Config.MastersRows()
	for _, kv := range a.Env {
		name, _, _ := strings.Cut(kv, "=")
		variables := rows.Find("pass-env")
		variables.Among = append(variables.Among, name)
	}
	return a.Command(app.Spec{
		Use: "run {--allow-command PROGRAM… | --post URL} [flags]", Short: "Run a worker that executes commands or calls a webhook",
		Long: `Run a worker for tasks of kind "command". Each command runs without a shell, in its own
process group, and only if --allow-command permits it.

SIGTERM or SIGINT starts a graceful shutdown: running tasks have --drain-timeout to finish,
and the rest are requeued. A second SIGTERM stops the commands and requeues their tasks
immediately. A third signal, or a second Ctrl-C, makes the worker exit immediately.

Commands receive PATH, HOME, LANG and a few other environment variables from the worker,
plus those named by --pass-env.

With --post, the worker delivers the payload of every other task to that URL (a webhook),
and the response becomes the task's result.

With --push, the worker listens at that address and registers it with the masters, and the
leader connects to the worker.`,
		Example: "  taskraft worker run --allow-command gzip,sha256sum --slots 16 \\\n    --queue mail=3 --queue default\n  taskraft worker run --queue mail --post http://127.0.0.1:3000/task \\\n    --sign-key sign.key",
		Rows:    slices.Concat(rows, masters, settings.Table{a.Config.ClustersRow()}, a.Config.LogRows()), RunsTasks: true,
		Check: func() []settings.Problem {
			out := slices.Concat(w.push.check(w.exitWhenDone, a.Caller.UsesTLS()), w.sandbox.check(w.processesRow, w.limits.Processes > 0), w.post.check(),
				w.announced.check(w.queues))
			if len(w.allowedPrograms) > 0 || w.post.url != "" {
				return out
			}
			return append(out, settings.Problem{
				Where: w.rows().Find("allow-command").Where(), Problem: "missing: this worker could not run any task", Want: "PROGRAM",
				Do: "list the allowed programs, as in --allow-command gzip, use '*' for all, or deliver tasks to a webhook with --post URL",
			})
		},
		Run: func(ctx context.Context, _ []string) error {
			return runWorker(ctx, a, w, masters.Find("masters").Origin().Kind == "flag")
		},
	})
}

// runWorker runs a worker until it is told to stop. If mastersFromFlag is set, the worker ignores
// the cluster map and connects only to the cluster of --masters.
func runWorker(ctx context.Context, a *app.App, w *workerConfig, mastersFromFlag bool) error {
	log := a.ServiceLogger()
	drain, stopNow, stop := app.Drainable(ctx)
	defer stop()
	cfg := worker.DefaultConfig()
	if err := w.setHandlers(&cfg, command.Config{Logger: log, Stop: drain.Done(), StopNow: stopNow}); err != nil {
		return err
	}
	if err := a.Caller.ConfigureWorker(&cfg); err != nil {
		return err
	}
	if !mastersFromFlag {
		cfg.Clusters = a.Config.Clusters
	}
	cfg.Masters = a.Config.Masters
	cfg.ID = w.id
	cfg.Queues = w.queues
	cfg.Slots = w.slots
	w.announced.apply(&cfg)
	cfg.Labels = w.labels
	if err := w.sandbox.checkTokenFiles(&cfg); err != nil {
		return err
	}
	cfg.Has = w.resources
	cfg.TTL = w.ttl
	cfg.DrainTimeout = w.drainTimeout
	cfg.ExitWhenDone = w.exitWhenDone
	cfg.ExitWhenStuck = w.health.exitWhenStuck
	cfg.HealthAddr = w.health.addr
	cfg.Version, cfg.Logger = a.Version, log
	if cfg.ID == "" {
		cfg.ID = defaultWorkerID()
	}
	traces := a.StartTracing(ctx, "worker", cfg.ID, log)
	defer traces.Close()
	cfg.TracerProvider = traces.Tracer()
	if w.journal != "" {
		j, err := openJournal(w.journal)
		if err != nil {
			return err
		}
		defer j.close()
		cfg.OnOutcome = j.add
	}
	if w.push.addr != "" {
		l, err := bind.Listen(ctx, "push", w.push.addr)
		if err != nil {
			return err
		}
		cfg.Push = &worker.Push{Listener: l, Advertise: w.push.advertisedAddr(l)}
	}
	err := w.health.explainError(worker.Run(handlerinfo.WithoutSchedules(drain), cfg))
	if err == nil && drain.Err() == nil && a.IsSupervised() {
		return exit.Silent(exit.WorkDone)
	}
	if f := exit.Classify(err); err != nil && f.Code == exit.Conflict && strings.HasPrefix(f.Try, "taskraft token allow ") {
		return &exit.Failure{Code: f.Code, Err: f.Err, Try: f.Try + "\nor use --queue to choose a queue that the token has the work role for"}
	}
	return err
}

// setHandlers installs the worker's handlers in cfg. Command tasks run their program, and with
// --post all other tasks go to the webhook.
func (w *workerConfig) setHandlers(cfg *worker.Config, programs command.Config) (err error) {
	if w.post.url != "" {
		if cfg.Default, err = w.post.handler(programs.Logger); err != nil {
			return err
		}
	}
	// Reject command tasks explicitly. Otherwise they would go to the webhook as ordinary payloads,
	// and would appear to succeed.
	if len(w.allowedPrograms) == 0 {
		cfg.Handlers = map[string]worker.Handler{taskarg.ProgramKind: rejectProgram}
		return nil
	}
	programs.Allow = w.allowedPrograms
	programs.PassEnv = w.passEnv
	programs.Limits = w.limits
	for _, text := range w.retryStatuses {
		status, _ := strconv.Atoi(text) // checkExitStatus has accepted it
		programs.RetryOnExit = append(programs.RetryOnExit, status)
	}
	programs.GPUs = int(min(w.resources["gpu"], math.MaxInt32))
	if err := w.sandbox.apply(&programs); err != nil {
		return err
	}
	handler, err := command.New(programs)
	if err == nil {
		cfg.Programs, err = command.Programs(w.allowedPrograms)
	}
	if err != nil {
		return exit.With(exit.Usage, "taskraft worker run --help", "--allow-command, --limit-…, --confine, --run-as: %w", err)
	}
	cfg.Handlers = map[string]worker.Handler{taskarg.ProgramKind: handler}
	return nil
}

// rejectProgram is the handler for command tasks if no program is allowed. It leaves the task to
// other workers.
func rejectProgram(context.Context, *worker.Task) (worker.Result, error) {
	return worker.Result{}, worker.CannotRun(errors.New("this worker runs no programs: it has no --allow-command"))
}

// defaultWorkerID returns an id that is unique to this process. It consists of the host name, the
// pid and a random suffix.
func defaultWorkerID() string {
	host, err := os.Hostname()
	if err != nil {
		host = "worker"
	}
	host = strings.Map(func(r rune) rune {
		if strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.", r) {
			return r
		}
		return '-'
	}, host)
	var b [3]byte
	rand.Read(b[:])
	return fmt.Sprintf("%.80s-%d-%s", strings.TrimLeft(host, "-."), os.Getpid(), hex.EncodeToString(b[:]))
}

// Settings returns the settings of a worker.
func Settings() settings.Table { return new(workerConfig).rows() }
