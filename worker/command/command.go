package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker"
)

// Kind is the task kind that this package handles.
const Kind = "command"

// Config determines which commands can run, and how they are sandboxed and stopped.
type Config struct {
	// Allow lists the allowed commands, by name (looked up in PATH) or by absolute path. "*" allows
	// every command. At least one entry is required, and all commands must exist at startup.
	Allow []string
	// Grace is the time between SIGTERM and SIGKILL. The default is 5 s.
	Grace time.Duration
	// RetryOnExit, unless it is empty, lists the exit statuses that are worth a retry. Any other status
	// makes the task DEAD. A command that a signal has ended is always retried.
	RetryOnExit []int
	// MaxResult limits the result in bytes. The default is 64 KiB. The tails of standard output and
	// standard error each get a little under half of it.
	MaxResult int
	// PassEnv lists further environment variables of the worker to pass to commands, as NAME or
	// PREFIX*. The worker's own variables, TASKRAFT_… and TRACEPARENT, are passed only if they are
	// listed by their full names.
	PassEnv []string
	// GPUs is the worker's capacity of the resource "gpu". New logs a warning if
	// CUDA_VISIBLE_DEVICES does not provide a separate device for each of them. If GPUs is 0, that
	// warning is logged when the first affected task runs.
	GPUs int
	// Stop should be closed when the worker is told to shut down: set it to the Done channel of the
	// context that you pass to worker.Run. A service manager may signal the commands together with
	// the worker, and their tasks are then released regardless of their exit status. If Stop is
	// nil, every exit status is taken at face value.
	Stop <-chan struct{}
	// StopNow, when closed, stops all commands as a timeout would, and releases their tasks. Use it
	// when the worker cannot wait for its DrainTimeout. It can be nil.
	StopNow <-chan struct{}
	// Confine sandboxes commands. They can access only their own directory and the system's
	// programs and libraries, and cannot make administrative system calls. It requires Linux 5.13 or
	// later, and New fails otherwise.
	Confine bool
	// AllowRead lists absolute paths that sandboxed commands can read and execute. AllowWrite lists
	// paths that they can also write.
	AllowRead, AllowWrite []string
	// RunAs is the user that commands run as, written USER or USER:GROUP, by name or number. It
	// requires a worker that runs as root. If it is empty, commands run as the worker's user.
	RunAs string
	// ControlGroup runs each command in its own cgroup, so that all processes that it starts are
	// killed with it. If the worker is not allowed to create cgroups, New logs a warning and
	// commands run without them, unless Limits.Processes is set, which makes New fail.
	ControlGroup bool

	Limits Limits       // for each command
	Logger *slog.Logger // default slog.Default()
}

const (
	defaultGrace        = 5 * time.Second
	defaultMaxResult    = 64 << 10
	minResultLimitBytes = 8 << 10
	resultOverheadBytes = 4 << 10 // size of a result without the output
)

// runner runs the commands of one handler that New has returned.
type runner struct {
	allow           allowlist
	killGracePeriod time.Duration
	stuckTimeout    time.Duration // how long after SIGKILL a command is logged as stuck
	maxOutputBytes  int           // for each output stream in the result, as encoded in JSON
	env             []string
	devices         []string // entries of the worker's CUDA_VISIBLE_DEVICES; nil if that is not set
	cache           fileCache
	oom             oomCounter
	limits          Limits
	retryOnExit     []int
	log             *slog.Logger

	sandbox        *sandbox // nil if commands are not sandboxed
	runAs          *account // nil for the worker's own user
	useCgroups     bool     // commands get their own cgroups
	homeUnreadable bool     // commands may not read their user's home directory

	stop, stopNow <-chan struct{}

	warnedAboutGPUSharing atomic.Bool

	signalGroup func(pgid int, sig syscall.Signal)
	killRun     func(mark string) // kills all processes whose run id is mark
}

// New validates the configuration and returns the handler. Its error names every command that
// cannot be run.
func New(cfg Config) (worker.Handler, error) {
	r, err := newRunner(cfg)
	if err != nil {
		return nil, err
	}
	reserveThreadsOnce()
	removeAbandonedDirs(r.log)
	registry.log.Store(r.log)
	if err := r.probeHost(); err != nil {
		return nil, err
	}
	if err := registry.ensureGuard(); err != nil {
		r.log.Warn("if the worker is killed, child processes of its commands may keep running", "err", err)
	}
	if os.Geteuid() == 0 && r.runAs == nil {
		r.log.Warn("programs will run as root: run the worker as a dedicated user")
	}
	return r.handle, nil
}

func newRunner(cfg Config) (*runner, error) {
	if cfg.Grace == 0 {
		cfg.Grace = defaultGrace
	}
	if cfg.MaxResult == 0 {
		cfg.MaxResult = defaultMaxResult
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	allow, err := newAllowlist(cfg.Allow)
	if cfg.Grace < 0 {
		err = errors.Join(err, fmt.Errorf("grace: got %s, want 0 or more", cfg.Grace))
	}
	if cfg.MaxResult < minResultLimitBytes || cfg.MaxResult > 1<<20 {
		err = errors.Join(err, fmt.Errorf("max result: got %d bytes, want %d to %d", cfg.MaxResult, minResultLimitBytes, 1<<20))
	}
	if err = errors.Join(err, cfg.Limits.validate(), cfg.checkConfinement()); err != nil {
		return nil, err
	}
	r := &runner{
		allow: allow, limits: cfg.Limits, killGracePeriod: cfg.Grace, stuckTimeout: 5 * time.Second,
		maxOutputBytes: (cfg.MaxResult - resultOverheadBytes) / 2, log: cfg.Logger, stop: cfg.Stop, stopNow: cfg.StopNow,
		signalGroup: signalGroup, killRun: killRun, env: selectEnv(defaultPassEnv, nil), devices: listedDevices(), retryOnExit: cfg.RetryOnExit,
	}
	r.env = append(r.env, selectEnv(cfg.PassEnv, func(name string) {
		r.log.Warn("cannot pass this environment variable to commands: it is not set for the worker", "name", name)
	})...)
	r.oom.file = findOOMCounter()
	r.warnAboutGPUSharing(cfg.GPUs)
	return r, r.configureIsolation(&cfg)
}

// handle is the worker.Handler. It prepares a workspace and runs the task's command in it.
func (r *runner) handle(ctx context.Context, t *worker.Task) (worker.Result, error) {
	p, err := r.parsePayload(t.Payload)
	if err != nil {
		return worker.Result{}, worker.Permanent(err)
	}
	path, err := r.findProgram(ctx, p)
	if err != nil {
		return worker.Result{}, err
	}
	runID := registry.register()
	defer registry.unregister(runID)
	ws, err := r.newWorkspace(ctx, runID, p)
	switch {
	case err == nil:
	case ctx.Err() != nil: // a download was interrupted
		return worker.Result{}, fmt.Errorf("start %s: %w", p.Argv[0], err)
	case p.HasFiles() && errors.Is(err, fs.ErrNotExist) && t.Attempt-t.Failures <= maxDirectoryRetries:
		return worker.Result{}, retryForMissingTempDir(t, fmt.Errorf("start %s: %w", p.Argv[0], err))
	case p.HasFiles(): // not CannotRun, because the program may still work for tasks without files
		return worker.Result{}, deferToOtherWorker(t, fmt.Errorf("start %s: %w", p.Argv[0], err))
	default:
		return worker.Result{}, classifyStartError(t, p, err)
	}
	defer func() {
		if err := ws.close(); err != nil {
			r.log.Warn("failed to remove the files of a command", "task", t.ID, "err", err)
		}
	}()
	if p.TransfersProgram() {
		path = filepath.Join(ws.workDir(), path)
	}
	return r.execute(ctx, t, p, path, ws)
}

// execute runs the program at path in a prepared workspace, and converts its exit into the task's
// result and error.
func (r *runner) execute(ctx context.Context, t *worker.Task, p *payload, path string, ws workspace) (worker.Result, error) {
	runID := ws.runID
	stdout := newTailBuffer(r.maxOutputBytes)
	stderr := newTailBuffer(r.maxOutputBytes)
	steps := r.startStepServer(ctx, runID)
	defer steps.close()
	cmd := &exec.Cmd{
		Path: path, Args: p.Argv, Dir: cmp.Or(p.Dir, ws.workDir()), Env: slices.Concat(r.environ(ctx, p, t, ws), steps.environ(), []string{runIDEnvPrefix + runID}),
		Stdout:    io.MultiWriter(stdout, worker.Output(ctx, worker.Stdout)),
		Stderr:    io.MultiWriter(stderr, worker.Output(ctx, worker.Stderr)),
		WaitDelay: pipeCloseTimeout,
	}
	if err := checkRequiredEnv(p, cmd.Env); err != nil {
		return worker.Result{}, deferToOtherWorker(t, err)
	}
	if p.Stdin != "" {
		cmd.Stdin = strings.NewReader(p.Stdin)
	}
	oomKills := r.oom.count()
	start := time.Now()
	exit, err := r.supervise(ctx, cmd, t, ws)
	elapsed := time.Since(start)
	if err != nil {
		return worker.Result{}, r.explainStartError(t, p, ws, err)
	}
	var oom string
	if exit.cause == nil {
		oom = r.explainOOM(ws, exitResult(cmd.ProcessState).ExitCode, stderr.data, oomKills)
	}
	if oom != "" && cmd.ProcessState.Success() { // as when the first command of a pipeline is killed
		fmt.Fprintln(io.MultiWriter(stderr, worker.Output(ctx, worker.Stderr)), "taskraft: warning:", oom)
	}
	rec := rawResult{state: cmd.ProcessState, elapsed: elapsed, stdout: stdout, stderr: stderr}
	res := rec.toResult(r.maxOutputBytes)
	encoded := res.encode(2*r.maxOutputBytes + resultOverheadBytes)
	if exit.cause == nil && r.mayBeStoppedWithWorker(ctx, exit, res, elapsed) {
		return encoded, stoppedWithWorkerError(p.Argv[0], cmd.ProcessState)
	}
	err = exitError(exit.cause, p, res, cmd.ProcessState)
	if err != nil && oom != "" {
		err = fmt.Errorf("%w (%s)", err, oom)
	}
	switch {
	case err == nil || exit.cause != nil:
	case isRunTask(t) && isUnrunnableStatus(res.ExitCode):
		// Another worker may have the program. The failure uses an attempt, because the script has started.
		err = worker.Elsewhere(err)
	case res.Signal == "" && !r.isRetryableStatus(res.ExitCode):
		err = worker.Permanent(err)
	case isRunTask(t) && elapsed < quickFailureThreshold:
		err = worker.Elsewhere(err)
	}
	if p.HasFiles() || (isRunTask(t) && ws.work != nil) {
		return r.finishWithFiles(ctx, p, ws, rec, err)
	}
	return encoded, err
}

// environ returns the command's environment. Later entries override earlier ones.
func (r *runner) environ(ctx context.Context, p *payload, t *worker.Task, ws workspace) []string {
	env := append(slices.Clone(r.env), r.workspaceEnv(ws)...)
	if dir := cmp.Or(p.Dir, ws.workDir()); dir != "" { // Makefiles read PWD, which only a shell would otherwise set
		env = append(env, "PWD="+dir)
	}
	if parent, state := tracing.Format(trace.SpanContextFromContext(ctx)); parent != "" {
		env = append(env, "TRACEPARENT="+parent, "TRACESTATE="+state)
	}
	for name, value := range p.Env {
		env = append(env, name+"="+value)
	}
	if len(t.GPUs) > 0 {
		r.warnAboutGPUSharing(slices.Max(t.GPUs) + 1)
	}
	env = append(env, gpuVariables(t.GPUs, r.devices, p.Env)...)
	if t.RequestID != "" {
		env = append(env, "TASKRAFT_REQUEST_ID="+t.RequestID)
	}
	if t.Schedule != "" {
		env = append(env, "TASKRAFT_SCHEDULE="+t.Schedule)
	}
	if !t.FireTime.IsZero() {
		env = append(env, "TASKRAFT_FIRE_TIME="+t.FireTime.Format(time.RFC3339))
	}
	return append(env,
		"TASKRAFT_TASK="+strconv.FormatUint(t.ID, 10),
		"TASKRAFT_FENCE="+strconv.FormatUint(t.Fence, 10),
		"TASKRAFT_ATTEMPT="+strconv.Itoa(t.Attempt),
		"TASKRAFT_FAILURES="+strconv.Itoa(t.Failures),
		"TASKRAFT_LAST_ATTEMPT="+strconv.FormatBool(worker.IsLastAttempt(ctx)),
		"TASKRAFT_WORKER="+t.Worker,
	)
}

// exitError returns the task's error for the way that a command exited, or nil for a success. cause
// is why the worker stopped the command, and nil if it did not.
func exitError(cause error, p *payload, res commandResult, state *os.ProcessState) error {
	name := p.Argv[0]
	switch {
	case errors.Is(cause, worker.ErrDraining):
		return stoppedWithWorkerError(name, state)
	case cause != nil:
		// A command that the worker has stopped counts as failed even with exit status 0, which
		// many programs return after SIGTERM.
		return fmt.Errorf("%s was stopped: %w (%s)", name, cause, state)
	}
	if res.ExitCode == 0 && res.Signal == "" {
		return nil
	}
	err := fmt.Errorf("%s: %s", name, state)
	if line := lastLine(res.Stderr); line != "" {
		err = fmt.Errorf("%w: %s", err, line)
	}
	if isUnrunnableStatus(res.ExitCode) {
		// The error can be ignored: path is then "", and diagnoseScript returns "" for that.
		path, _ := resolveProgram(name)
		// A script that begins with #!/usr/bin/env starts even if its first line is faulty. env
		// then exits with status 126 or 127.
		if fault := diagnoseScript(path); fault != "" {
			err = fmt.Errorf("%w (%s)", err, fault)
		}
	}
	return err
}

// isRetryableStatus reports whether a command that has failed with an exit status may run again.
func (r *runner) isRetryableStatus(status int) bool {
	if len(r.retryOnExit) > 0 {
		return slices.Contains(r.retryOnExit, status)
	}
	return !isUnrunnableStatus(status)
}

// isUnrunnableStatus reports whether a shell uses an exit status for a program that it cannot find or run.
func isUnrunnableStatus(status int) bool { return status == 126 || status == 127 }

// isRunTask reports whether t was submitted by taskraft run.
func isRunTask(t *worker.Task) bool { return t.ContentType == cmdpayload.RunContentType }

// quickFailureThreshold is the running time below which a failure suggests that this machine cannot
// run the command at all.
const quickFailureThreshold = 10 * time.Second

// lastLine returns the last line of s that is not blank, truncated for use in an error.
func lastLine(s string) string {
	const maxBytes = 200
	s = strings.TrimSpace(s)
	s = s[strings.LastIndexByte(s, '\n')+1:]
	return strings.ToValidUTF8(s[:min(len(s), maxBytes)], "")
}
