package peer

import (
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/taskraft/taskraft/client"
)

// newMessage returns the message for a payload. Its headers carry the fields that a task of the same
// shape has.
func (p *natsProducer) newMessage(payload []byte) *nats.Msg {
	p.shape.Apply(&p.task, payloadNumber(payload))
	return &nats.Msg{Subject: subject, Data: payload, Header: taskHeaders(&p.task)}
}

// taskHeaders returns a task's kind, labels, trace and idempotency key as headers, and nil for a bare task.
// JetStream deduplicates by the message id, as Taskraft does by the idempotency key.
func taskHeaders(t *client.Task) nats.Header {
	if t.Kind == "" {
		return nil
	}
	h := nats.Header{"kind": {t.Kind}}
	for key, value := range t.Labels {
		h[key] = []string{value}
	}
	if t.Traceparent != "" {
		h["traceparent"] = []string{t.Traceparent}
	}
	if t.RequestID != "" {
		h[jetstream.MsgIDHeader] = []string{t.RequestID}
	}
	return h
}
