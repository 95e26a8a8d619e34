package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"
)

// The client modes of RabbitMQ. Producers either share one channel for each connection, or have a
// channel each. A multiple ack covers all deliveries that have arrived.
const (
	waySharedMultipleAck = "shared channels, multiple ack"
	waySharedSingleAck   = "shared channels, single ack"
	wayOwnMultipleAck    = "own channels, multiple ack"
	wayOwnSingleAck      = "own channels, single ack"
)

const (
	rabbitQueue = "bench"
	// rabbitPrefetch limits the unacknowledged deliveries of each consumer. A quorum queue allows 2,000.
	rabbitPrefetch = 1000
	// maxDeliveriesPerAck keeps a consumer from holding back a large part of its prefetch.
	maxDeliveriesPerAck = 256
)

// rabbitSystem is three RabbitMQ nodes with one quorum queue of three replicas.
type rabbitSystem struct {
	setup Setup
	rabbitCluster

	pool   []*amqp.Connection // shared by the producers
	shared []*amqp.Channel    // one for each connection of pool
	next   atomic.Int64
}

func newRabbitMQ(s Setup) System { return &rabbitSystem{setup: s} }

func (r *rabbitSystem) Start(ctx context.Context, dir string) error {
	if err := r.start(ctx, dir); err != nil {
		return err
	}
	if err := r.declareQueue(); err != nil {
		return err
	}
	for range min(maxClients, r.setup.Producers) {
		conn, err := r.dial(leaderNode)
		if err != nil {
			return err
		}
		r.pool = append(r.pool, conn)
		channel, err := openConfirmChannel(conn)
		if err != nil {
			return err
		}
		r.shared = append(r.shared, channel)
	}
	return nil
}

// leaderNode is the index of the node that declares the queue, which makes it the queue's leader.
const leaderNode = 0

// declareQueue creates the queue, and checks that all nodes know it and so form one cluster.
func (r *rabbitSystem) declareQueue() error {
	for i := range r.nodes {
		conn, err := r.dial(i)
		if err != nil {
			return err
		}
		defer conn.Close()
		channel, err := conn.Channel()
		if err != nil {
			return err
		}
		declare := channel.QueueDeclarePassive
		if i == leaderNode {
			declare = channel.QueueDeclare
		}
		args := amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": rabbitNodes, "x-queue-leader-locator": "client-local"}
		if _, err := declare(rabbitQueue, true, false, false, false, args); err != nil {
			return fmt.Errorf("declare the queue on node %d: %w", i+1, err)
		}
	}
	return nil
}

func openConfirmChannel(conn *amqp.Connection) (*amqp.Channel, error) {
	channel, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	return channel, channel.Confirm(false)
}

func (r *rabbitSystem) Stop() error {
	for _, conn := range r.pool {
		_ = conn.Close() // the nodes are killed next
	}
	return r.stop()
}

func (r *rabbitSystem) Producer(context.Context) (Producer, error) {
	i := int(r.next.Add(1)) % len(r.pool)
	if r.setup.Way == waySharedMultipleAck || r.setup.Way == waySharedSingleAck {
		return rabbitProducer{r.shared[i]}, nil
	}
	channel, err := openConfirmChannel(r.pool[i])
	return rabbitProducer{channel}, err
}

type rabbitProducer struct{ channel *amqp.Channel }

// Submit publishes all messages and then waits for all publisher confirms.
func (p rabbitProducer) Submit(ctx context.Context, payloads [][]byte) error {
	confirms := make([]*amqp.DeferredConfirmation, len(payloads))
	for i, payload := range payloads {
		var err error
		confirms[i], err = p.channel.PublishWithDeferredConfirm("", rabbitQueue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: payload})
		if err != nil {
			return err
		}
	}
	for _, confirm := range confirms {
		if accepted, err := confirm.WaitContext(ctx); !accepted {
			return errors.Join(errors.New("publish: no confirm"), err)
		}
	}
	return nil
}

// Close leaves the channel open, because it closes with its connection.
func (rabbitProducer) Close() error { return nil }

// Consume runs one consumer for each of a few connections.
func (r *rabbitSystem) Consume(ctx context.Context, w Work) error {
	errs := make([]error, min(maxClients, r.setup.Slots))
	var consumers sync.WaitGroup
	for i := range errs {
		consumers.Go(func() { errs[i] = r.consume(ctx, w) })
	}
	consumers.Wait()
	return errors.Join(errs...)
}

// consume handles and acknowledges deliveries in one goroutine, which suffices for a no-op handler.
func (r *rabbitSystem) consume(ctx context.Context, w Work) error {
	conn, err := r.dial(leaderNode)
	if err != nil {
		return err
	}
	defer conn.Close()
	channel, err := conn.Channel()
	if err != nil {
		return err
	}
	if err := channel.Qos(rabbitPrefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.ConsumeWithContext(ctx, rabbitQueue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	// The library's channel has no buffer, so it cannot tell whether further deliveries have arrived.
	arrived := make(chan amqp.Delivery, rabbitPrefetch)
	var relay sync.WaitGroup
	defer relay.Wait()
	defer channel.Close()
	relay.Go(func() {
		defer close(arrived)
		for d := range deliveries {
			arrived <- d
		}
	})
	multiple := r.setup.Way == waySharedMultipleAck || r.setup.Way == wayOwnMultipleAck
	var handled []uint64
	for d := range arrived {
		w.Handle(d.Body)
		handled = append(handled, payloadNumber(d.Body))
		if multiple && len(arrived) > 0 && len(handled) < maxDeliveriesPerAck {
			continue
		}
		if err := d.Ack(multiple); err != nil {
			return err
		}
		for _, key := range handled {
			w.Confirmed(key)
		}
		handled = handled[:0]
	}
	return errors.Join(errors.New("the consumer's channel has closed"), ctx.Err())
}
