package worker

import (
	"context"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Sealer encrypts the data of durable steps before the masters store it. Package sealed provides
// one for the tasks that it decrypts.
type Sealer interface {
	// SealStep and OpenStep encrypt and decrypt a step's result.
	SealStep(Result) (Result, error)
	OpenStep(Result) (Result, error)
	// SealCall returns a copy of a child task with its payload encrypted. OpenCall decrypts that
	// task's result.
	SealCall(*taskraftv1.TaskSpec) (*taskraftv1.TaskSpec, error)
	OpenCall(*taskraftv1.TaskSpec, Result) (Result, error)
}

// InputOpener is an optional interface of a [Sealer] that also decrypts the payloads and results of
// [Inputs].
type InputOpener interface {
	OpenInput(Input) (Input, error)
}

// SignalOpener is an optional interface of a [Sealer] that also decrypts signals. OpenSignal must
// return an unencrypted signal unchanged. If it returns a [Permanent] error, the signal is skipped.
// Any other error fails the wait, because a replay may be able to read the signal.
type SignalOpener interface {
	OpenSignal(name string, payload Result) (Result, error)
}

type sealerKey = handlerinfo.SealerKey

// WithSealer returns a copy of ctx in which s encrypts the handler's steps. It is meant for
// [Middleware]. With that context, errors from encoding and decoding values do not quote the values.
func WithSealer(ctx context.Context, s Sealer) context.Context {
	if r, ok := ctx.Value(stepRecorderKey{}).(*stepRecorder); ok && r.replay != nil {
		r.replay.setSealer(s)
	}
	return context.WithValue(ctx, sealerKey{}, s)
}

// sealerFrom returns the sealer of a handler's context, or a noopSealer if it has none.
func sealerFrom(ctx context.Context) Sealer {
	if s, ok := ctx.Value(sealerKey{}).(Sealer); ok {
		return s
	}
	return noopSealer{}
}

type noopSealer struct{}

func (noopSealer) SealStep(r Result) (Result, error)                             { return r, nil }
func (noopSealer) OpenStep(r Result) (Result, error)                             { return r, nil }
func (noopSealer) SealCall(t *taskraftv1.TaskSpec) (*taskraftv1.TaskSpec, error) { return t, nil }
func (noopSealer) OpenCall(_ *taskraftv1.TaskSpec, r Result) (Result, error)     { return r, nil }
