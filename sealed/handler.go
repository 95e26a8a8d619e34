package sealed

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/worker"
)

// Handler is a worker.Middleware that decrypts the payload for next, and encrypts next's result,
// steps, published values, answers and callbacks. Errors are not encrypted, so those from
// encoding and decoding omit their details. Signals are encrypted only if their sender uses
// [Keys.SealSignal], or AskSealed in package task.
//
// A task whose payload is unencrypted or corrupt fails permanently. A task that was encrypted with
// an unknown key fails and is retried after its backoff, by which time a worker may have the key.
// Such a task is not released with worker.CannotRun, because the worker would then stop receiving
// that kind, and any producer could halt the kind on all workers.
//
// worker.TaskOf still returns the encrypted task.
func (k *Keys) Handler(next worker.Handler) worker.Handler {
	return func(ctx context.Context, t *worker.Task) (worker.Result, error) {
		if k.allowPlain && t.ContentType != ContentType {
			return next(ctx, t)
		}
		c, err := k.open(purposePayload, t.Queue, t.Kind, t.Payload, t.ContentType)
		if errors.Is(err, ErrUnknownKey) {
			return worker.Result{}, err
		}
		if err != nil {
			return worker.Result{}, worker.Permanent(err)
		}
		decrypted := *t
		decrypted.Payload, decrypted.ContentType = c.data, c.contentType
		res, handlerErr := next(worker.WithSealer(ctx, &stepSealer{k, t, c.keyPrefix}), &decrypted)
		res, err = k.sealResult(t, res, c.keyPrefix, handlerErr != nil)
		if err != nil && handlerErr == nil {
			handlerErr = worker.Permanent(err)
		}
		return res, handlerErr
	}
}

// sealResult encrypts a handler's result, and the payloads of the follow-up tasks that the result
// submits. It uses the key that encrypted the task's own payload, because the submitter is known to
// have that key. On an error it returns an empty result, so that no plaintext leaves the worker.
func (k *Keys) sealResult(t *worker.Task, res worker.Result, keyPrefix string, failed bool) (worker.Result, error) {
	var sealed worker.Result
	if !failed || len(res.Data) > 0 {
		data, err := k.seal(purposeResult, t.Queue, t.Kind, plaintext{data: res.Data, contentType: res.ContentType, keyPrefix: keyPrefix})
		if err != nil {
			return worker.Result{}, err
		}
		sealed.Data, sealed.ContentType = data, ContentType
	}
	if failed {
		// Drop res.FollowUp, because the masters submit those tasks only if the attempt succeeds.
		return sealed, nil
	}
	for _, spec := range res.FollowUp {
		// Clone the spec, because the handler may reuse it.
		spec = proto.CloneOf(spec)
		plain := plaintext{data: spec.GetPayload(), contentType: spec.GetContentType(), keyPrefix: keyPrefix}
		data, err := k.sealPayload(spec.GetQueue(), spec.GetKind(), plain)
		if err != nil {
			return worker.Result{}, err
		}
		spec.Payload, spec.ContentType = data, ContentType
		sealed.FollowUp = append(sealed.FollowUp, spec)
	}
	return sealed, nil
}
