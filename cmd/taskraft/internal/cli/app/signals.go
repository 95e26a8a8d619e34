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

// signalDebounceWindow is how soon after a signal another one does not count: timeout(1),
// make and shells send one to a program and again to its whole group.
const signalDebounceWindow = 500 * time.Millisecond

// ErrInterrupted is the cause of a context that a signal ended.
var ErrInterrupted = errors.New("interrupted")

// InterruptedBy is ErrInterrupted with its signal.
type InterruptedBy struct{ Signal os.Signal }

func (InterruptedBy) Error() string { return ErrInterrupted.Error() }
func (InterruptedBy) Unwrap() error { return ErrInterrupted }

// OnSignals calls act for each of the signals, with its number from 1 on, until stop
// is called. A SIGHUP that is ignored stays so: that is what nohup(1) asks for.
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

// StopSignals ask a process to end: a service manager's, Ctrl-C, a closed terminal.
var StopSignals = []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}

// Interruptible returns a context that ends with ErrInterrupted at one of
// StopSignals. A second one ends the program.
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

// Drainable returns a context that ends at the first of StopSignals, and a channel
// that is closed at the second, for a worker that then does not wait for its
// programs. A third one ends the program, and so does a second Ctrl-C.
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

// SurviveBrokenPipe keeps a process alive whose stdout or stderr is a pipe without a reader:
// writes then fail, and nothing else. Programs that it starts get the signal as ever.
func SurviveBrokenPipe() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}
