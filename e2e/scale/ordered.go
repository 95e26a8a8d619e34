package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// orderedKeys is the number of concurrency keys over which the load is spread, and also the number
// of additional keys that are blocked.
const orderedKeys = 10_000

// measureOrdered runs the batched load on three queues: an unordered one, an ordered one, and an
// ordered one with orderedKeys blocked keys that hold back -queued tasks. Each queue is compared
// with the previous one in the same round.
func (b *bench) measureOrdered(ctx context.Context) error {
	queues := []struct {
		name         string
		prepare      func(context.Context, *client.Client, string) error
		least        float64 // target, in percent of the previous queue's rate
		rates, costs []float64
	}{{name: "an unordered queue"}, {name: "an ordered queue", prepare: makeQueueOrdered, least: 75}, {name: "an ordered queue with blocked keys", prepare: b.blockKeys, least: 90}}
	for i := range backlogRounds * len(queues) {
		if b.short && i == len(queues) {
			break
		}
		q := &queues[i%len(queues)]
		err := b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			cfg := b.batchedLoad(c)
			cfg.Keys, cfg.Prepare = orderedKeys, q.prepare
			o, err := b.runLoad(ctx, c, cfg)
			q.rates = append(q.rates, o.perSecond)
			q.costs = append(q.costs, float64(o.cost)/1e3)
			b.logf("%s: %.0f lifecycles/s", q.name, o.perSecond)
			return err
		})
		if err != nil {
			return err
		}
	}
	for i, q := range queues {
		b.reportFigure("lifecycles/s in "+q.name, median(q.rates), "/s")
		b.reportFigure("masters' CPU per lifecycle in "+q.name, median(q.costs), "µs")
		if i == 0 {
			continue
		}
		percents := make([]float64, len(q.rates))
		for turn := range percents {
			percents[turn] = 100 * q.rates[turn] / queues[i-1].rates[turn]
		}
		b.reportWithTarget("lifecycles/s in "+q.name+" against "+queues[i-1].name, median(percents), "%", atLeast(q.least))
	}
	return nil
}

func makeQueueOrdered(ctx context.Context, c *client.Client, queue string) error {
	_, err := c.UpdateQueue(ctx, queue, client.QueueSettings{Ordered: client.Ordered})
	return err
}

// blockKeys makes a queue ordered, and fills it with keys whose first task is due tomorrow.
func (b *bench) blockKeys(ctx context.Context, c *client.Client, queue string) error {
	if err := makeQueueOrdered(ctx, c, queue); err != nil {
		return err
	}
	const perCall = 1000
	total := orderedKeys + b.queued/perCall*perCall
	data := make([]byte, defaultPayloadBytes)
	for first := 0; first < total; first += perCall {
		tasks := make([]client.Task, perCall)
		for i := range tasks {
			tasks[i] = client.Task{Queue: queue, Payload: data, ConcurrencyKey: "blocked-" + strconv.Itoa((first+i)%orderedKeys)}
			if first+i < orderedKeys {
				tasks[i].Delay = 24 * time.Hour
			}
		}
		if _, err := c.SubmitMany(ctx, tasks); err != nil {
			return err
		}
	}
	q, err := c.Queue(ctx, queue)
	if err == nil && (q.GetReady() != uint64(total-orderedKeys) || q.GetWanted() != 0) {
		err = fmt.Errorf("%d tasks are ready and %d could start, want %d and none", q.GetReady(), q.GetWanted(), total-orderedKeys)
	}
	return err
}
