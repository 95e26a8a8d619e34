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

// waitNoticeDelay is when a command that no master answers says that it waits.
const waitNoticeDelay = time.Second

// WithClient is connected for commands that do not draw on the whole terminal: they say
// what they wait for.
func (a *App) WithClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return a.WithQuietClient(ctx, func(ctx context.Context, c *client.Client) error {
		defer a.startWaitNotice(c.Unreachable)()
		return f(ctx, c)
	})
}

// startWaitNotice says once on stderr why no master answers, unless one does in time or
// the function that it returns is called first.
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

// WithQuietClient connects to the masters, runs f until it ends or the user interrupts it, and
// disconnects.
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

// WithCall is WithClient for a command that the call timeout bounds as a whole.
func (a *App) WithCall(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		return f(ctx, c)
	})
}

// CallContext bounds one call by --call-timeout.
func (a *App) CallContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, a.Config.CallTimeout)
}

// TransferContext is Call with additional time for so many bytes on a slow link.
func (a *App) TransferContext(ctx context.Context, bytes int) (context.Context, context.CancelFunc) {
	const bytesPerSecond = 128 << 10
	return context.WithTimeout(ctx, a.Config.CallTimeout+time.Duration(bytes/bytesPerSecond)*time.Second)
}

// SubmitContext is Transfer for a call that submits tasks.
func (a *App) SubmitContext(ctx context.Context, tasks ...client.Task) (context.Context, context.CancelFunc) {
	return a.TransferContext(ctx, LargePayloadBytes(tasks))
}

// LargePayloadBytes returns the size of the payloads that may need an upload.
func LargePayloadBytes(tasks []client.Task) (bytes int) {
	for i := range tasks {
		if size := len(tasks[i].Payload); size > blobcall.AlwaysInlineBytes {
			bytes += size
		}
	}
	return bytes
}

// NoCallTimeout is the CallTimeout of a command that waits indefinitely, and explains that itself.
const NoCallTimeout = 10 * 365 * 24 * time.Hour
