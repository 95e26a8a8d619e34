//go:build linux

package command

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// waitForPIDFile waits until a command has written its pid file, and removes the final "." line
// from it.
func waitForPIDFile(t *testing.T, file string) {
	t.Helper()
	eventually(t, "the program has started", func() bool {
		data, err := os.ReadFile(file)
		text, whole := strings.CutSuffix(string(data), ".\n")
		if err != nil || !whole {
			return false
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return true
	})
}

// However a command behaves, it and its children are killed after the grace period at the latest,
// and the handler returns.
func TestTimeoutKillsCommandAndChildren(t *testing.T) {
	for _, tt := range []struct {
		name   string
		script string // writes its pids and a "." line to $PIDS
		signal string // the signal that is expected to kill the command
	}{
		{"never ends", `{ echo $$; echo .; } > $PIDS; exec sleep 1000`, "SIGTERM"},
		{"ends on TERM with 0", `trap 'exit 0' TERM; { echo $$; echo .; } > $PIDS; while :; do sleep 0.01; done`, ""},
		{"ignores TERM", `trap '' TERM; { echo $$; echo .; } > $PIDS; while :; do sleep 0.01; done`, "SIGKILL"},
		{"forks", `sleep 1000 & a=$!; sleep 1000 & { echo $$ $a $!; echo .; } > $PIDS; wait`, "SIGTERM"},
		{"forks and ignores", `trap '' TERM; sleep 1000 & a=$!; { echo $$ $a; echo .; } > $PIDS; while :; do sleep 0.01; done`, "SIGKILL"},
		{"setsid holding the output", `setsid sh -c 'trap "" TERM; { echo $$; echo .; } > $PIDS; while :; do sleep 0.01; done' & wait`, "SIGTERM"},
		{"closes its output", `exec >&- 2>&-; { echo $$; echo .; } > $PIDS; exec sleep 1000`, "SIGTERM"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newTestRunner(t, "*")
			if tt.signal != "SIGKILL" {
				r.killGracePeriod = testTimeout
			}
			pids := filepath.Join(t.TempDir(), "pids")
			p := sh(tt.script)
			p.Env = env{"PIDS": pids}
			ctx, cancel := context.WithCancelCause(t.Context())
			var wg sync.WaitGroup
			wg.Go(func() {
				waitForPIDFile(t, pids)
				cancel(worker.ErrTimedOut)
			})
			got, err := runPayload(t, ctx, r, p)
			wg.Wait()
			if !errors.Is(err, worker.ErrTimedOut) || got.Signal != tt.signal {
				t.Errorf("got signal %q, %v; want %q, %v", got.Signal, err, tt.signal, worker.ErrTimedOut)
			}
			wantDead(t, pids)
		})
	}
}

// A command is stopped at its context's deadline.
func TestDeadline(t *testing.T) {
	r := newTestRunner(t, "sleep")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 20*time.Millisecond, worker.ErrTimedOut)
	defer cancel()
	got, err := runPayload(t, ctx, r, payload{Argv: []string{"sleep", "1000"}})
	if !errors.Is(err, worker.ErrTimedOut) || isPermanent(err) || got.Signal != "SIGTERM" || got.ExitCode != 143 {
		t.Fatalf("got %+v, %v", got, err)
	}
}

func TestTaskWaitsForBackgroundJobs(t *testing.T) {
	const job = `sh -c 'sleep 0.2; echo done > $OUT'`
	scripts := map[string]string{"in the group": job + ` >/dev/null 2>&1 &`}
	if runtime.GOOS == "linux" {
		scripts["in another group"] = `timeout 60 ` + job + ` >/dev/null 2>&1 &`
		scripts["in another session, with the output"] = `setsid ` + job + ` &`
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			out := filepath.Join(t.TempDir(), "out")
			p := sh(script)
			p.Env = env{"OUT": out}
			if _, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(out); string(got) != "done\n" {
				t.Errorf("the job has written %q, %v", got, err)
			}
		})
	}
}

func TestStoppedBackgroundJobFailsItsTask(t *testing.T) {
	pids := filepath.Join(t.TempDir(), "pids")
	p := sh(`sleep 1000 & { echo $!; echo .; } > $PIDS`)
	p.Env = env{"PIDS": pids}
	ctx, cancel := context.WithCancelCause(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := runPayload(t, ctx, newTestRunner(t, "*"), p)
		ended <- err
	}()
	waitForPIDFile(t, pids)
	cancel(worker.ErrTimedOut)
	if err := <-ended; !errors.Is(err, worker.ErrTimedOut) {
		t.Errorf("got %v, want a timeout", err)
	}
	wantDead(t, pids)
}

// A command that survives SIGKILL is logged as stuck, and keeps its slot until it exits.
func TestStuckProgramKeepsItsSlot(t *testing.T) {
	var logged strings.Builder
	var mu sync.Mutex
	reported := make(chan struct{})
	r := newTestRunner(t, "*")
	r.log = slog.New(slog.NewTextHandler(writerFunc(func(p []byte) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		logged.Write(p)
		close(reported)
		return len(p), nil
	}), nil))
	r.killGracePeriod, r.stuckTimeout = time.Millisecond, time.Millisecond
	// Ignore all signals, as a process in an uninterruptible system call does.
	r.signalGroup, r.killRun = func(int, syscall.Signal) {}, func(string) {}
	pids := filepath.Join(t.TempDir(), "pids")
	p := sh(`{ echo $$; echo .; } > $PIDS; read line < $PIDS.fifo; exit 3`)
	p.Env = env{"PIDS": pids}
	if err := syscall.Mkfifo(pids+".fifo", 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan commandResult, 1)
	go func() {
		got, _ := runPayload(t, ctx, r, p)
		ended <- got
	}()
	waitForPIDFile(t, pids)
	cancel()
	<-reported
	select {
	case got := <-ended:
		t.Fatalf("returned %+v while its program runs", got)
	default:
	}
	if err := os.WriteFile(pids+".fifo", []byte("\n"), 0); err != nil {
		t.Fatal(err)
	}
	if got := <-ended; got.ExitCode != 3 {
		t.Fatalf("got %+v", got)
	}
	mu.Lock()
	defer mu.Unlock()
	if !strings.Contains(logged.String(), "stuck") {
		t.Fatalf("logged %q", logged.String())
	}
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
