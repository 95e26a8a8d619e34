//go:build linux

package command

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// isReleased reports whether err releases the task without using an attempt.
func isReleased(err error) bool { return errors.Is(err, worker.ErrDraining) && !isPermanent(err) }

// A service manager signals the worker and its commands at about the same time, in either order.
func TestStoppedWithTheWorker(t *testing.T) {
	for _, tt := range []struct{ name, script string }{
		{"dies of the signal", `exec sleep 1000`},
		{"ends with 0", `trap 'exit 0' TERM; while :; do sleep 0.01; done`},
		{"ends with 143", `trap 'exit 143' TERM; while :; do sleep 0.01; done`},
		{"ends with 1", `trap 'exit 1' TERM; while :; do sleep 0.01; done`},
	} {
		for _, workerFirst := range []bool{true, false} {
			name := tt.name + ", before the worker"
			if workerFirst {
				name = tt.name + ", after the worker"
			}
			t.Run(name, func(t *testing.T) {
				r := newTestRunner(t, "*")
				stop := make(chan struct{})
				r.stop = stop
				pids := filepath.Join(t.TempDir(), "pids")
				p := sh(`{ echo $$; echo .; } > $PIDS; ` + tt.script)
				p.Env = env{"PIDS": pids}
				var wg sync.WaitGroup
				wg.Go(func() {
					waitForPIDFile(t, pids)
					pid := pidsIn(t, pids)[0]
					if workerFirst {
						close(stop)
						_ = syscall.Kill(pid, syscall.SIGTERM)
						return
					}
					_ = syscall.Kill(pid, syscall.SIGTERM)
					close(stop)
				})
				_, err := runPayload(t, t.Context(), r, p)
				wg.Wait()
				if !isReleased(err) {
					t.Errorf("got %v, want it handed back", err)
				}
			})
		}
	}
}

func TestMayBeStoppedWithWorker(t *testing.T) {
	stopped, running := make(chan struct{}), make(chan struct{})
	close(stopped)
	ago := func(d time.Duration) exitInfo { return exitInfo{workerStopTime: time.Now().Add(-d)} }
	for _, tt := range []struct {
		name string
		stop chan struct{}
		end  exitInfo
		res  commandResult
		want bool
	}{
		{"no stop", running, exitInfo{}, commandResult{}, false},
		{"no stop, and a signal", running, exitInfo{}, commandResult{ExitCode: 143, Signal: "SIGTERM"}, false},
		{"nobody tells", nil, exitInfo{}, commandResult{ExitCode: 143}, false},
		{"the stop came after the end", stopped, exitInfo{}, commandResult{}, true},
		{"soon after the stop", stopped, ago(time.Millisecond), commandResult{}, true},
		{"finished while the worker drains", stopped, ago(time.Minute), commandResult{}, false},
		{"failed while the worker drains", stopped, ago(time.Minute), commandResult{ExitCode: 1}, false},
		{"stopped while the worker drains", stopped, ago(time.Minute), commandResult{ExitCode: 143}, true},
		{"killed while the worker drains", stopped, ago(time.Minute), commandResult{ExitCode: 137}, false},
	} {
		r := &runner{stop: tt.stop}
		if got := r.mayBeStoppedWithWorker(t.Context(), tt.end, tt.res, 0); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
}

// The worker does not delay the results of short commands to wait for a stop.
func TestStopWaitTime(t *testing.T) {
	for _, tt := range []struct {
		ran, want time.Duration
		code      int
	}{
		{ran: time.Millisecond, want: 0},
		{ran: 200 * time.Millisecond, want: 0, code: 1},
		{ran: time.Second, want: 20 * time.Millisecond},
		{ran: time.Hour, want: maxShutdownWaitAfterExit},
		{ran: time.Millisecond, want: shutdownWaitAfterSignal, code: 143},
		{ran: time.Millisecond, want: shutdownWaitAfterSignal, code: 129},
	} {
		if got := shutdownWaitTime(commandResult{ExitCode: tt.code}, tt.ran); got != tt.want {
			t.Errorf("exit code %d after %s: held for %s, want %s", tt.code, tt.ran, got, tt.want)
		}
	}
}

// StopNow stops commands and releases their tasks, although their contexts are not cancelled.
func TestStopNow(t *testing.T) {
	r := newTestRunner(t, "*")
	now := make(chan struct{})
	r.stopNow = now
	pids := filepath.Join(t.TempDir(), "pids")
	p := sh(`trap 'exit 0' TERM; { echo $$; echo .; } > $PIDS; while :; do sleep 0.01; done`)
	p.Env = env{"PIDS": pids}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	go func() {
		waitForPIDFile(t, pids)
		close(now)
	}()
	if _, err := runPayload(t, ctx, r, p); !isReleased(err) {
		t.Errorf("got %v, want it handed back", err)
	}
	wantDead(t, pids)
}
