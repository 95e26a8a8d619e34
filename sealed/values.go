package sealed

import (
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

// SealSignal returns a copy of a signal or a request with its value encrypted. If s.Start is set,
// that task is encrypted too. The signal's name is authenticated, and must not change afterwards.
// Only the handler of an encrypted task can read the value.
func (k *Keys) SealSignal(s client.Signal) (client.Signal, error) {
	plain, err := s.Encode()
	if err != nil {
		return client.Signal{}, fmt.Errorf("seal signal %q: %w", s.Name, err)
	}
	if plain.ContentType != ContentType {
		data, err := k.seal(purposeSignal, "", s.Name, plaintext{data: plain.Data, contentType: plain.ContentType})
		if err != nil {
			return client.Signal{}, err
		}
		s.Value = client.Encoded{Data: data, ContentType: ContentType}
	}
	if s.Start != nil {
		start, err := k.Seal(*s.Start)
		if err != nil {
			return client.Signal{}, err
		}
		s.Start = &start
	}
	return s, nil
}

// OpenValue decrypts a published value or an answer. It can fail with [ErrNotSealed], [ErrUnknownKey] or [ErrDamaged].
func (k *Keys) OpenValue(v client.Value) (client.Value, error) {
	if k.allowPlain && v.ContentType != ContentType {
		return v, nil
	}
	c, err := k.open(purposeResult, v.Queue, v.Kind, v.Data, v.ContentType)
	if err != nil {
		return client.Value{}, fmt.Errorf("task %d: %w", v.Task, err)
	}
	v.Data, v.ContentType = c.data, c.contentType
	return v, nil
}

// OpenSignal implements worker.SignalOpener. It accepts an unencrypted signal, because the sender
// may have no key.
func (s *stepSealer) OpenSignal(name string, r worker.Result) (worker.Result, error) {
	if r.ContentType != ContentType {
		return r, nil
	}
	c, err := s.keys.open(purposeSignal, "", name, r.Data, r.ContentType)
	if err != nil && !errors.Is(err, ErrUnknownKey) {
		err = worker.Permanent(err)
	}
	return worker.Result{Data: c.data, ContentType: c.contentType}, err
}
