package peer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/shape"
)

// Headers of atomic batches, as specified in the server's documentation (ADR-50).
const (
	headerBatch    = "Nats-Batch-Id"
	headerSequence = "Nats-Batch-Sequence"
	headerCommit   = "Nats-Batch-Commit"
)

func (n *natsSystem) Producer(context.Context) (Producer, error) {
	conn := n.pool[int(n.next.Add(1))%len(n.pool)]
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}
	p := &natsProducer{conn: conn, js: js, failover: n.setup.Failover, shape: n.setup.Shape}
	switch n.setup.Way {
	case wayAsyncDoubleAck, wayAsyncPlainAck:
		p.submit = p.publishAsync
	case wayAtomicPlainAck:
		p.submit = p.publishAtomic
	default:
		p.submit = p.publishSync
	}
	return p, nil
}

type natsProducer struct {
	conn     *nats.Conn
	js       jetstream.JetStream
	failover bool
	shape    shape.Shape
	task     client.Task // the fields of the last message
	submit   func(context.Context, [][]byte) error
}

func (p *natsProducer) Submit(ctx context.Context, payloads [][]byte) error {
	return p.submit(ctx, payloads)
}

// Close leaves the connection open, because other producers share it.
func (p *natsProducer) Close() error { return nil }

// publishSync publishes one message and waits for its acknowledgement. In runs that kill servers,
// it retries with the same message id, which lets the stream drop duplicates.
func (p *natsProducer) publishSync(ctx context.Context, payloads [][]byte) error {
	payload, err := singlePayload(payloads)
	if err != nil {
		return err
	}
	msg := p.newMessage(payload)
	if !p.failover {
		_, err := p.js.PublishMsg(ctx, msg)
		return err
	}
	id := cmp.Or(p.task.RequestID, nuid.Next())
	for {
		tryCtx, cancel := context.WithTimeout(ctx, failoverCallTimeout)
		_, err := p.js.PublishMsg(tryCtx, msg, jetstream.WithMsgID(id))
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		_ = sleep.For(ctx, pollInterval)
	}
}

// publishAsync publishes all messages and then waits for all acknowledgements.
func (p *natsProducer) publishAsync(ctx context.Context, payloads [][]byte) error {
	acks := make([]jetstream.PubAckFuture, 0, len(payloads))
	for _, payload := range payloads {
		ack, err := p.js.PublishMsgAsync(p.newMessage(payload))
		if err != nil {
			return err
		}
		acks = append(acks, ack)
	}
	for _, ack := range acks {
		select {
		case <-ack.Ok():
		case err := <-ack.Err():
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// publishAtomic publishes all messages as one atomic batch. Only the last message is acknowledged.
func (p *natsProducer) publishAtomic(ctx context.Context, payloads [][]byte) error {
	batch := nuid.Next()
	last := len(payloads) - 1
	for i, payload := range payloads {
		msg := p.newMessage(payload)
		if msg.Header == nil {
			msg.Header = nats.Header{}
		}
		msg.Header[headerBatch], msg.Header[headerSequence] = []string{batch}, []string{strconv.Itoa(i + 1)}
		if i < last {
			if err := p.conn.PublishMsg(msg); err != nil {
				return err
			}
			continue
		}
		msg.Header[headerCommit] = []string{"1"}
		response, err := p.conn.RequestMsgWithContext(ctx, msg)
		if err != nil {
			return fmt.Errorf("commit a batch: %w", err)
		}
		return checkCommitAck(response.Data, len(payloads))
	}
	return nil
}

func checkCommitAck(response []byte, want int) error {
	var ack struct {
		Error *jetstream.APIError `json:"error"`
		Count int                 `json:"count"`
	}
	if err := json.Unmarshal(response, &ack); err != nil {
		return fmt.Errorf("commit a batch: %w", err)
	}
	if ack.Error != nil {
		return fmt.Errorf("commit a batch: %w", errors.New(ack.Error.Error()))
	}
	if ack.Count != want {
		return fmt.Errorf("commit a batch: %d of %d messages taken", ack.Count, want)
	}
	return nil
}
