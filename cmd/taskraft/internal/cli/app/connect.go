package app

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
)

// waitNoticeDelay is how long a command waits for a master before it prints a notice.
const waitNoticeDelay = time.Second

// WithClient is like WithQuietClient, but prints a notice if no master is reachable. A full-screen
// command must use WithQuietClient instead.
func (a *App) WithClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return a.WithQuietClient(ctx, func(ctx context.Context, c *client.Client) error {
		defer a.startWaitNotice(c.Unreachable)()
		return f(ctx, c)
	})
}

// startWaitNotice starts a timer of waitNoticeDelay. If unreachable returns an error when the timer
// fires, it prints that error once on stderr, unless the call timeout is NoCallTimeout. stop
// cancels the timer, or waits until the notice has been printed.
func (a *App) startWaitNotice(unreachable func() error) (stop func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(waitNoticeDelay, func() {
		defer close(done)
		if err := unreachable(); err != nil && a.Config.CallTimeout != NoCallTimeout {
			a.Info("taskraft: waiting for a master, up to %s for each call (--call-timeout): %v", settings.ShortDuration(a.Config.CallTimeout), err)
		}
	})
	return func() {
		if !timer.Stop() {
			<-done
		}
	}
}

// WithQuietClient creates a client for the masters, calls f with it, and closes it. The context
// that f receives is canceled if the user interrupts the command.
func (a *App) WithQuietClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	traces := a.startClientTracing(ctx)
	defer traces.Close()
	cfg, err := a.Caller.ClientConfig(a.Config.Masters)
	if err != nil {
		return err
	}
	cfg.TracerProvider = traces.Tracer()
	cfg.KeepReferences = true // commands download only the values that they print
	c, err := a.newClient(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, stop := Interruptible(ctx)
	defer stop()
	err = f(a.withParentTrace(ctx), c)
	_, isFailure := errors.AsType[*exit.Failure](err)
	if _, isSilent := errors.AsType[exit.Silent](err); err != nil && !isFailure && !isSilent && errors.Is(context.Cause(ctx), ErrInterrupted) {
		return &exit.Failure{Code: exit.Interrupted, Err: ErrInterrupted}
	}
	return err
}

// WithCall is like WithClient, but applies the call timeout to the whole of f.
func (a *App) WithCall(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		return f(ctx, c)
	})
}

// CallContext returns a context for one call, which expires after --call-timeout.
func (a *App) CallContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, a.Config.CallTimeout)
}

// TransferContext is like CallContext, but adds the time to transfer the given number of bytes over
// a slow link.
func (a *App) TransferContext(ctx context.Context, bytes int) (context.Context, context.CancelFunc) {
	const bytesPerSecond = 128 << 10
	return context.WithTimeout(ctx, a.Config.CallTimeout+time.Duration(bytes/bytesPerSecond)*time.Second)
}

// BulkContext is like CallContext, but adds the time for a call to handle the given number of tasks
// one by one, as a bulk retry does with archived tasks.
func (a *App) BulkContext(ctx context.Context, tasks uint64) (context.Context, context.CancelFunc) {
	const timePerTask = 10 * time.Millisecond
	return context.WithTimeout(ctx, a.Config.CallTimeout+time.Duration(tasks)*timePerTask)
}

// SubmitContext returns the TransferContext for a call that submits the given tasks.
func (a *App) SubmitContext(ctx context.Context, tasks ...client.Task) (context.Context, context.CancelFunc) {
	return a.TransferContext(ctx, LargePayloadBytes(tasks))
}

// LargePayloadBytes returns the total size of the payloads that are large enough that they may need
// an upload.
func LargePayloadBytes(tasks []client.Task) (bytes int) {
	for i := range tasks {
		if size := len(tasks[i].Payload); size > blobcall.AlwaysInlineBytes {
			bytes += size
		}
	}
	return bytes
}

// NoCallTimeout is the CallTimeout of a command that waits indefinitely. Such a command prints its
// own notice while it waits.
const NoCallTimeout = 10 * 365 * 24 * time.Hour
