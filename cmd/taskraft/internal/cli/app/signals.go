package app

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// signalDebounceWindow is how long after a signal further signals are ignored. timeout(1), make and
// shells signal a process, and then its whole process group.
const signalDebounceWindow = 500 * time.Millisecond

// ErrInterrupted is the cause of a context that was canceled by a signal.
var ErrInterrupted = errors.New("interrupted")

// InterruptedBy wraps ErrInterrupted with the signal that was received.
type InterruptedBy struct{ Signal os.Signal }

func (InterruptedBy) Error() string { return ErrInterrupted.Error() }
func (InterruptedBy) Unwrap() error { return ErrInterrupted }

// OnSignals calls handle whenever one of the signals arrives, until stop is called. n counts the
// received signals from 1. If SIGHUP is being ignored, as under nohup(1), it stays ignored.
func OnSignals(handle func(n int, s os.Signal), signals ...os.Signal) (stop func()) {
	received := make(chan os.Signal, 2)
	if signal.Ignored(syscall.SIGHUP) {
		signals = slices.DeleteFunc(signals, func(s os.Signal) bool { return s == syscall.SIGHUP })
	}
	signal.Notify(received, signals...)
	done := make(chan struct{})
	go func() {
		var last time.Time
		for n := 0; ; {
			select {
			case s := <-received:
				if now := time.Now(); now.Sub(last) > signalDebounceWindow {
					last = now
					n++
					handle(n, s)
				}
			case <-done:
				return
			}
		}
	}()
	return sync.OnceFunc(func() {
		signal.Stop(received)
		close(done)
	})
}

// StopSignals are the signals that ask a process to exit: from Ctrl-C, a service manager, or a
// closed terminal.
var StopSignals = []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}

// Interruptible returns a context that the first of StopSignals cancels with the cause
// ErrInterrupted. A second signal exits the process.
func Interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := OnSignals(func(n int, s os.Signal) {
		if n > 1 {
			os.Exit(exit.Interrupted)
		}
		cancel(InterruptedBy{s})
	}, StopSignals...)
	return ctx, func() {
		stop()
		cancel(context.Canceled)
	}
}

// Drainable implements a worker's staged shutdown. The first of StopSignals cancels drain. The
// second closes force, which tells the worker not to wait for its running tasks. A third signal
// exits the process, as does Ctrl-C as the second signal.
func Drainable(ctx context.Context) (drain context.Context, force <-chan struct{}, stop func()) {
	drain, cancel := context.WithCancelCause(ctx)
	forceCh := make(chan struct{})
	stopSignals := OnSignals(func(n int, s os.Signal) {
		switch {
		case n == 1:
			cancel(ErrInterrupted)
		case n == 2 && s != os.Interrupt:
			close(forceCh)
		default:
			os.Exit(exit.Interrupted)
		}
	}, StopSignals...)
	return drain, forceCh, func() {
		stopSignals()
		cancel(context.Canceled)
	}
}

// SurviveBrokenPipe keeps the process alive if stdout or stderr is a pipe without a reader, so that
// writes merely fail. It catches SIGPIPE instead of ignoring it, so that child processes still
// receive the signal.
func SurviveBrokenPipe() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}
