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
	// fetchBatchSize is how many messages a plain-ack consumer asks for at once.
	fetchBatchSize = 256
	// fetchTimeout is how long it waits for the first of them.
	fetchTimeout = time.Second
	// ackTimeout is longer than any leaderless time: a double ack that is not
	// answered by then is left to the redelivery.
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

// consumeBatches handles and acknowledges batch after batch in one goroutine: a no-op
// handler needs no more, and more made it slower.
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

// consumeWithIterator hands what the consumer's iterator prefetches to slots goroutines.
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

// pull runs one iterator until ctx ends or it is lost.
func (n *natsSystem) pull(ctx context.Context, consumer jetstream.Consumer, messages chan<- jetstream.Msg) error {
	opts := []jetstream.PullMessagesOpt{jetstream.PullMaxMessages(max(n.setup.Slots, fetchBatchSize))}
	if n.setup.Slots == 1 {
		opts = []jetstream.PullMessagesOpt{jetstream.PullMaxMessages(1)}
	}
	if n.setup.Failover { // the least there is, to notice soon that a pull was lost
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
			continue // the iterator has asked again
		case err != nil && n.setup.Failover:
			_ = sleep.For(ctx, pollInterval)
			return nil
		case err != nil:
			return err
		}
		messages <- msg
	}
}

// acknowledge does not end with the consumer's context: what was handled is to
// be recorded.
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
