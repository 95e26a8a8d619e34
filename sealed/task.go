package sealed

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Seal returns the task with its payload encrypted, ready to be submitted, scheduled or added to a
// batch. The queue and kind are authenticated, and must not change afterwards.
//
// The callbacks in OnSuccess, OnDead and FollowUp are encrypted too. If a callback is for workers
// without keys, add it after Seal. A payload that is already encrypted is left unchanged.
func (k *Keys) Seal(t client.Task) (client.Task, error) {
	var err error
	if t.Payload, err = k.sealPayload(t.Queue, t.Kind, plaintext{data: t.Payload, contentType: t.ContentType}); err != nil {
		return client.Task{}, err
	}
	t.ContentType = ContentType
	if t.OnSuccess, err = k.sealAll(t.OnSuccess); err != nil {
		return client.Task{}, err
	}
	if t.OnDead, err = k.sealAll(t.OnDead); err != nil {
		return client.Task{}, err
	}
	if t.FollowUp, err = k.sealAll(t.FollowUp); err != nil {
		return client.Task{}, err
	}
	return t, nil
}

func (k *Keys) sealAll(tasks []client.Task) ([]client.Task, error) {
	if len(tasks) == 0 {
		return tasks, nil
	}
	sealed := make([]client.Task, len(tasks))
	for i, t := range tasks {
		var err error
		if sealed[i], err = k.Seal(t); err != nil {
			return nil, err
		}
	}
	return sealed, nil
}

// sealPayload encrypts a payload. If the payload is already encrypted, sealPayload only verifies
// that it belongs to this queue and kind, because otherwise the error would not appear until a
// worker runs the task.
func (k *Keys) sealPayload(queue, kind string, c plaintext) ([]byte, error) {
	if c.contentType != ContentType {
		return k.seal(purposePayload, queue, kind, c)
	}
	if _, err := k.open(purposePayload, queue, kind, c.data, c.contentType); err != nil {
		return nil, fmt.Errorf("task of kind %q: %w", kind, err)
	}
	return c.data, nil
}

// Open returns a copy of a task's record with the payload and result decrypted, if the record has
// them. It can fail with [ErrNotSealed], [ErrUnknownKey] or [ErrDamaged]. It also fails if the
// result is a large value that has not been downloaded.
//
// To decrypt the result of a broadcast's target, build a record from the task's queue and kind and
// the target's result.
func (k *Keys) Open(record *taskraftv1.Task) (*taskraftv1.Task, error) {
	if record == nil {
		return nil, nil
	}
	if record.GetResultBlob() != "" {
		return nil, fmt.Errorf("task %d: the result is a large value that retention has removed, or that Client.Load has not downloaded", record.GetId())
	}
	decrypted := proto.CloneOf(record)
	spec := decrypted.GetSpec()
	if len(spec.GetPayload()) > 0 {
		c, err := k.openOrPassThrough(purposePayload, spec, spec.GetPayload(), spec.GetContentType())
		if err != nil {
			return nil, fmt.Errorf("task %d: %w", record.GetId(), err)
		}
		spec.Payload, spec.ContentType = c.data, c.contentType
	}
	// Even an empty result is encrypted, so that removing a result is detected. A broadcast has no
	// result of its own.
	needsResult := decrypted.GetState() == taskraftv1.TaskState_SUCCEEDED && decrypted.GetBroadcast() == nil
	if needsResult || len(decrypted.GetResult()) > 0 {
		c, err := k.openOrPassThrough(purposeResult, spec, decrypted.GetResult(), decrypted.GetResultContentType())
		if err != nil {
			return nil, fmt.Errorf("task %d: %w", record.GetId(), err)
		}
		decrypted.Result, decrypted.ResultContentType = c.data, c.contentType
	}
	return decrypted, nil
}

// openOrPassThrough decrypts data. If plaintext is allowed, it returns unencrypted data unchanged.
func (k *Keys) openOrPassThrough(purpose purpose, spec *taskraftv1.TaskSpec, data []byte, contentType string) (plaintext, error) {
	if k.allowPlain && contentType != ContentType {
		return plaintext{data: data, contentType: contentType}, nil
	}
	return k.open(purpose, spec.GetQueue(), spec.GetKind(), data, contentType)
}
