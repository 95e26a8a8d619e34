package sealed_test

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/sealed"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// The records of an encrypted task and of its follow-ups contain no plaintext.
func TestMastersStoreOnlyCiphertext(t *testing.T) {
	_, keys := newKeys(t)
	m := tasktest.Start(t)
	m.Work(worker.Config{
		Middleware: []worker.Middleware{keys.Handler},
		Default: func(_ context.Context, w *worker.Task) (worker.Result, error) {
			res := worker.Result{Data: append([]byte("re: "), w.Payload...), ContentType: w.ContentType}
			if w.Kind == "first" {
				next := client.Task{Kind: "second", Payload: []byte("secret, too")}
				res.FollowUp = []*taskraftv1.TaskSpec{next.Spec()}
			}
			return res, nil
		},
	})
	task, err := keys.Seal(client.Task{
		Kind: "first", Payload: []byte("secret"), ContentType: "text/secret", RequestID: "r1",
		OnSuccess: []client.Task{{Kind: "third", Payload: []byte("secret as well")}},
		FollowUp:  []client.Task{{Kind: "third", Payload: []byte("secret too")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, c := t.Context(), m.Client()
	receipt, err := c.Submit(ctx, task)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := c.Submit(ctx, task); err != nil || again.ID != receipt.ID {
		t.Errorf("a repeat gives %+v, %v", again, err)
	}
	// The three follow-ups exist once the first task has finished.
	for id := receipt.ID; id < receipt.ID+4; id++ {
		if _, err := c.Wait(ctx, id); err != nil {
			t.Fatal(err)
		}
		record, err := c.Get(ctx, id)
		if err != nil || record.GetState() != taskraftv1.TaskState_SUCCEEDED {
			t.Fatalf("task %d: %v, %v", id, record, err)
		}
		if text := record.String(); bytes.Contains([]byte(text), []byte("secret")) {
			t.Errorf("a master has %s", text)
		}
		open, err := keys.Open(record)
		if err != nil || !bytes.HasPrefix(open.GetResult(), []byte("re: secret")) || open.GetResultContentType() != open.GetSpec().GetContentType() {
			t.Errorf("task %d opens as %v, %v", id, open, err)
		}
	}
}

func TestCiphertextIsBoundToQueueKindAndPurpose(t *testing.T) {
	_, keys := newKeys(t)
	task := client.Task{Queue: "mail", Kind: "send", Payload: []byte("x")}
	for name, change := range map[string]func(*taskraftv1.Task){
		"queue":   func(r *taskraftv1.Task) { r.Spec.Queue = "other" },
		"kind":    func(r *taskraftv1.Task) { r.Spec.Kind = "other" },
		"payload": func(r *taskraftv1.Task) { r.Spec.Payload[9]++ },
		"length":  func(r *taskraftv1.Task) { r.Spec.Payload = r.Spec.Payload[:3] },
		"role": func(r *taskraftv1.Task) {
			r.Result = r.Spec.Payload
			r.ResultContentType = r.Spec.ContentType
			r.Spec.Payload = nil
		},
	} {
		r := sealedRecord(t, keys, task)
		change(r)
		if _, err := keys.Open(r); !errors.Is(err, sealed.ErrDamaged) {
			t.Errorf("another %s: %v", name, err)
		}
	}
	once, err := keys.Seal(task)
	if err != nil {
		t.Fatal(err)
	}
	if twice, err := keys.Seal(once); err != nil || !bytes.Equal(twice.Payload, once.Payload) {
		t.Errorf("sealed twice: %v", err)
	}
	once.Queue = "other"
	if _, err := keys.Seal(once); !errors.Is(err, sealed.ErrDamaged) {
		t.Errorf("moved after it was sealed: %v", err)
	}
}

func TestHandlerRejectsUndecryptablePayloads(t *testing.T) {
	file, keys := newKeys(t)
	_, others := newKeys(t)
	foreign := sealedRecord(t, others, client.Task{Queue: "q"}).GetSpec()
	called := errors.New("called")
	next := func(context.Context, *worker.Task) (worker.Result, error) {
		return worker.Result{Data: []byte("why")}, called
	}
	for _, tt := range []struct {
		name      string
		keys      *sealed.Keys
		task      worker.Task
		want      error
		permanent bool
	}{
		{"plain text", keys, worker.Task{Payload: []byte("x")}, sealed.ErrNotSealed, true},
		{"nothing at all", keys, worker.Task{}, sealed.ErrNotSealed, true},
		{"an unknown key", keys, worker.Task{Queue: "q", Payload: foreign.GetPayload(), ContentType: foreign.GetContentType()}, sealed.ErrUnknownKey, false},
		{"another kind", others, worker.Task{Queue: "q", Kind: "k", Payload: foreign.GetPayload(), ContentType: foreign.GetContentType()}, sealed.ErrDamaged, true},
		{"plain text that is allowed", mustReadKeys(t, file).AllowPlain(), worker.Task{Payload: []byte("x")}, called, false},
	} {
		_, err := tt.keys.Handler(next)(t.Context(), &tt.task)
		if !errors.Is(err, tt.want) || worker.IsPermanent(err) != tt.permanent {
			t.Errorf("%s: got %v, permanent: %t", tt.name, err, worker.IsPermanent(err))
		}
	}
	task := worker.Task{Queue: "q", Payload: foreign.GetPayload(), ContentType: foreign.GetContentType()}
	res, err := others.Handler(next)(t.Context(), &task)
	if !errors.Is(err, called) || res.ContentType != sealed.ContentType || bytes.Contains(res.Data, []byte("why")) {
		t.Errorf("a failure leaves %+v, %v", res, err)
	}
}

func TestPlaintextResultsAreRejected(t *testing.T) {
	_, keys := newKeys(t)
	r := &taskraftv1.Task{State: taskraftv1.TaskState_SUCCEEDED, Result: []byte("x")}
	if _, err := keys.Open(r); !errors.Is(err, sealed.ErrNotSealed) {
		t.Errorf("got %v", err)
	}
	r.Result = nil
	if _, err := keys.Open(r); !errors.Is(err, sealed.ErrNotSealed) {
		t.Errorf("a result that was taken away: %v", err)
	}
	if open, err := keys.AllowPlain().Open(r); err != nil || open.GetState() != r.GetState() {
		t.Errorf("plain text that is allowed: %v, %v", open, err)
	}
}
