package localcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Spec describes a process to start.
type Spec struct {
	Name string // the name in messages, such as n1 or w2
	Path string // the program
	Args []string
	Dir  string    // the working directory; by default that of this process
	Env  []string  // added to the environment of this process
	Log  string    // the file to which stdout and stderr are appended
	Out  io.Writer // if set, receives stdout and stderr instead of Log
	In   *os.File  // the standard input; by default empty
	Net  *os.File  // the network namespace to run in; by default that of this process
}

// Process is one started process. Its methods are safe for concurrent use.
type Process struct {
	name string
	log  string
	cmd  *exec.Cmd
	net  *os.File
	done chan struct{} // closed when the process has been waited for
}

// Start starts a process. The caller must terminate it with Kill or Stop.
func Start(spec Spec) (*Process, error) {
	out := spec.Out
	if out == nil {
		f, err := os.OpenFile(spec.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			return nil, fmt.Errorf("start %s: open its log: %w", spec.Name, err)
		}
		defer f.Close()
		out = f
	}
	cmd := exec.Command(spec.Path, spec.Args...)
	cmd.Dir, cmd.Env = spec.Dir, append(inheritedEnv(), spec.Env...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = sysProcAttr()
	if spec.In != nil {
		cmd.Stdin = spec.In
	}
	p := &Process{name: spec.Name, log: spec.Log, cmd: cmd, net: spec.Net, done: make(chan struct{})}
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Name, err)
	}
	return p, nil
}

// inheritedEnv returns this process's environment without a cluster key or a token, so that a child
// has credentials only if its Spec provides them.
func inheritedEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool {
		return strings.HasPrefix(kv, keyFileEnvPrefix) || strings.HasPrefix(kv, "TASKRAFT_TOKEN")
	})
}

// run starts the process and waits for it on the same OS thread, because the kernel sends the
// parent-death signal when the thread that started the process exits.
func (p *Process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := RunInNetwork(p.net, p.cmd.Start)
	started <- err
	if err != nil {
		return
	}
	_ = p.cmd.Wait() // the exit status is available in cmd.ProcessState
	close(p.done)
}

// Name returns the process's name.
func (p *Process) Name() string { return p.name }

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Signal sends sig to the process. It is not an error if the process has exited.
func (p *Process) Signal(sig syscall.Signal) error {
	err := p.cmd.Process.Signal(sig)
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("send %v to %s: %w", sig, p.name, err)
	}
	return nil
}

// Kill sends SIGKILL to the process, and waits until it has exited.
func (p *Process) Kill() error {
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-p.done
	return nil
}

// Stop sends SIGTERM to the process, and waits until it has exited. If that takes longer than
// grace, Stop kills the process and returns an error.
func (p *Process) Stop(grace time.Duration) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-p.done:
		return nil
	case <-timer.C:
	}
	if err := p.Kill(); err != nil {
		return err
	}
	return fmt.Errorf("%s did not stop within %v and was killed", p.name, grace)
}

// Wait waits until the process has exited, and returns nil if its exit status is 0.
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.done:
	case <-ctx.Done():
		return fmt.Errorf("wait for %s: %w", p.name, context.Cause(ctx))
	}
	if !p.cmd.ProcessState.Success() {
		return fmt.Errorf("%s ended: %v", p.name, p.cmd.ProcessState)
	}
	return nil
}

// Exit describes how the process exited. It returns "" while the process is running.
func (p *Process) Exit() string {
	if p.Running() {
		return ""
	}
	return p.cmd.ProcessState.String()
}

// ExitCode waits for the process and returns its exit status, or -1 if a signal has killed it.
func (p *Process) ExitCode() int {
	<-p.done
	return p.cmd.ProcessState.ExitCode()
}

// LogTail returns at most the last n bytes of the process's output.
func (p *Process) LogTail(n int64) string { return readTail(p.log, n) }

// readTail returns at most the last n bytes of a file, or the text of the error if the file cannot
// be read.
func readTail(path string, n int64) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err.Error()
	}
	data, err := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-n), n))
	if err != nil {
		return err.Error()
	}
	return string(data)
}
