package peer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// fetchBatchSize is how many messages a plain-ack consumer requests per fetch.
	fetchBatchSize = 256
	// fetchTimeout is how long a fetch waits for its first message.
	fetchTimeout = time.Second
	// ackTimeout is longer than any period without a leader. If a double ack has no response by
	// then, the consumer relies on redelivery.
	ackTimeout = 15 * time.Second
)

// Consume runs one pull consumer for each of a few connections.
func (n *natsSystem) Consume(ctx context.Context, w Work) error {
	count := min(maxClients, n.setup.Slots)
	errs := make([]error, count)
	var consumers sync.WaitGroup
	for i := range count {
		consumer, err := n.openConsumer(ctx)
		if err != nil {
			errs[i] = err
			continue
		}
		consumers.Go(func() {
			switch n.setup.Way {
			case wayAsyncPlainAck, wayAtomicPlainAck:
				errs[i] = n.consumeBatches(ctx, consumer, w)
			default:
				errs[i] = n.consumeWithIterator(ctx, consumer, splitEvenly(n.setup.Slots, count, i), w)
			}
		})
	}
	consumers.Wait()
	return errors.Join(errs...)
}

func (n *natsSystem) openConsumer(ctx context.Context) (jetstream.Consumer, error) {
	conn, err := n.connectToLeader(ctx)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}
	return js.Consumer(ctx, streamName, consumerName)
}

// consumeBatches fetches, handles and acknowledges batches in one goroutine. That suffices for a
// no-op handler, and more goroutines measured slower.
func (n *natsSystem) consumeBatches(ctx context.Context, consumer jetstream.Consumer, w Work) error {
	for ctx.Err() == nil {
		batch, err := consumer.Fetch(fetchBatchSize, jetstream.FetchMaxWait(fetchTimeout))
		if err != nil {
			return err
		}
		for msg := range batch.Messages() {
			w.Handle(msg.Data())
			if err := msg.Ack(); err != nil {
				return err
			}
			w.Confirmed(payloadNumber(msg.Data()))
		}
		if err := batch.Error(); err != nil {
			return err
		}
	}
	return nil
}

// consumeWithIterator distributes the messages that the consumer's iterator prefetches among slots
// goroutines.
func (n *natsSystem) consumeWithIterator(ctx context.Context, consumer jetstream.Consumer, slots int, w Work) error {
	messages := make(chan jetstream.Msg)
	var handlers sync.WaitGroup
	for range slots {
		handlers.Go(func() {
			for msg := range messages {
				w.Handle(msg.Data())
				if n.acknowledge(msg) == nil {
					w.Confirmed(payloadNumber(msg.Data()))
				}
			}
		})
	}
	defer handlers.Wait()
	defer close(messages)
	for ctx.Err() == nil {
		if err := n.pull(ctx, consumer, messages); err != nil {
			return err
		}
	}
	return nil
}

// pull sends the messages of one iterator to the channel, until ctx is done or the iterator fails.
func (n *natsSystem) pull(ctx context.Context, consumer jetstream.Consumer, messages chan<- jetstream.Msg) error {
	opts := []jetstream.PullMessagesOpt{jetstream.PullMaxMessages(max(n.setup.Slots, fetchBatchSize))}
	if n.setup.Slots == 1 {
		opts = []jetstream.PullMessagesOpt{jetstream.PullMaxMessages(1)}
	}
	if n.setup.Failover { // the minimum values, to detect a lost pull request quickly
		opts = append(opts, jetstream.PullExpiry(time.Second), jetstream.PullHeartbeat(500*time.Millisecond))
	}
	it, err := consumer.Messages(opts...)
	if err != nil {
		if !n.setup.Failover {
			return err
		}
		_ = sleep.For(ctx, pollInterval)
		return nil
	}
	defer it.Stop()
	for {
		msg, err := it.Next(jetstream.NextContext(ctx))
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, jetstream.ErrNoHeartbeat):
			continue // the iterator has already repeated its request
		case err != nil && n.setup.Failover:
			_ = sleep.For(ctx, pollInterval)
			return nil
		case err != nil:
			return err
		}
		messages <- msg
	}
}

// acknowledge acknowledges a message. It ignores the consumer's context, so that a handled message
// is recorded even during shutdown.
func (n *natsSystem) acknowledge(msg jetstream.Msg) error {
	if n.setup.Way == wayPlainAck {
		return msg.Ack()
	}
	ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
	defer cancel()
	if !n.setup.Failover {
		return msg.DoubleAck(ctx)
	}
	for {
		tryCtx, cancel := context.WithTimeout(ctx, failoverCallTimeout)
		err := msg.DoubleAck(tryCtx)
		cancel()
		if err == nil || errors.Is(err, jetstream.ErrMsgAlreadyAckd) {
			return nil
		}
		if ctx.Err() != nil {
			return err
		}
		_ = sleep.For(ctx, pollInterval)
	}
}
