package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	// initialRestartDelay is long enough for a user to watch the other masters take over. The delay
	// doubles, up to maxRestartDelay, as long as the process keeps exiting within minStableUptime.
	initialRestartDelay = 3 * time.Second
	maxRestartDelay     = 24 * time.Second
	minStableUptime     = 2 * time.Second
)

// Supervisor runs commands of this executable as child processes.
type Supervisor struct {
	binary          string
	env             []string
	log             *sharedLog
	initialDelay    time.Duration
	restartsEnabled atomic.Bool
}

// New returns a supervisor that adds env to its children's environment, and writes their output and its own
// messages to out.
func New(out io.Writer, env ...string) (*Supervisor, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("locate the taskraft executable: %w", err)
	}
	env = append(slices.Clone(env), exit.SupervisedVariable+"=true")
	return &Supervisor{binary: binary, env: env, log: &sharedLog{out: out}, initialDelay: initialRestartDelay}, nil
}

// EnableRestarts allows the supervisor to restart children. Call it once their settings are known
// to work. Until then, every exit is final.
func (s *Supervisor) EnableRestarts() { s.restartsEnabled.Store(true) }

// Spec describes a child.
type Spec struct {
	Name        string // used in messages, and as the prefix of its output
	Args        []string
	StopTimeout time.Duration // the time between SIGTERM and SIGKILL
	// GaveUp is called if the child has exited and will not be restarted, with a text such as "exit status 13".
	// It may be nil.
	GaveUp func(status string)
}

// Child is a supervised process. It stays valid when the process is restarted.
type Child struct {
	spec    Spec
	process atomic.Pointer[localcluster.Process]
	cancel  context.CancelFunc
	done    chan struct{} // closed once the child will not be restarted again
}

// PID returns the id of the child's most recent process.
func (c *Child) PID() int { return c.process.Load().PID() }

// Start starts a child, and restarts it after an exit until ctx is done. The caller must pass the
// child to Stop.
func (s *Supervisor) Start(ctx context.Context, spec Spec) (*Child, error) {
	c := &Child{spec: spec, done: make(chan struct{})}
	if err := s.launch(c); err != nil {
		return nil, err
	}
	ctx, c.cancel = context.WithCancel(ctx)
	go s.keepRunning(ctx, c)
	return c, nil
}

func (s *Supervisor) launch(c *Child) error {
	name := c.spec.Name
	p, err := localcluster.Start(localcluster.Spec{Name: name, Path: s.binary, Args: c.spec.Args, Env: s.env, Out: s.log.prefixed(name)})
	if err == nil {
		c.process.Store(p)
	}
	return err
}

func (s *Supervisor) keepRunning(ctx context.Context, c *Child) {
	defer close(c.done)
	for delay := s.initialDelay; ; delay = min(2*delay, maxRestartDelay) {
		p := c.process.Load()
		started := time.Now()
		_ = p.Wait(ctx) // the exit code is examined below
		if ctx.Err() != nil {
			return
		}
		if !s.restartsEnabled.Load() || exit.PreventsRestart(p.ExitCode()) {
			s.log.printf("%s (pid %d) exited: %s; it will not be restarted", p.Name(), p.PID(), p.Exit())
			if c.spec.GaveUp != nil {
				c.spec.GaveUp(p.Exit())
			}
			return
		}
		if time.Since(started) > minStableUptime {
			delay = s.initialDelay
		}
		s.log.printf("%s (pid %d) exited: %s; restarting it in %s", p.Name(), p.PID(), p.Exit(), delay)
		s.relaunch(ctx, c, delay)
	}
}

// relaunch waits for delay and starts the child. It repeats that until a start succeeds or ctx is
// done.
func (s *Supervisor) relaunch(ctx context.Context, c *Child, delay time.Duration) {
	for sleep.For(ctx, delay) == nil {
		err := s.launch(c)
		if err == nil {
			s.log.printf("%s restarted, pid %d", c.spec.Name, c.PID())
			return
		}
		s.log.printf("%v", err)
	}
}

// Stop shuts children down concurrently, and waits for them to exit. It skips nil children. The
// error names the children that had to be killed.
func Stop(children ...*Child) error {
	errs := make([]error, len(children))
	var wg sync.WaitGroup
	for i, c := range children {
		if c == nil {
			continue
		}
		wg.Go(func() {
			c.cancel()
			<-c.done
			errs[i] = c.process.Load().Stop(c.spec.StopTimeout)
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
