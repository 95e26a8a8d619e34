package peer

import (
	"context"
	"errors"
	"time"

	"github.com/hibiken/asynq"
)

const asynqKind = "bench"

// The client modes of asynq. They differ in the number of asynq servers, because each server
// fetches one task at a time from Redis.
const (
	wayOneServer   = "Enqueue, 1 server"
	wayFourServers = "Enqueue, 4 servers"
)

// asynqSystem is asynq on one redis-server.
type asynqSystem struct {
	daemon
	setup       Setup
	appendfsync string
	client      *asynq.Client
	inspector   *asynq.Inspector
}

func newAsynq(appendfsync string) func(Setup) System {
	return func(s Setup) System { return &asynqSystem{setup: s, appendfsync: appendfsync} }
}

func (a *asynqSystem) Start(ctx context.Context, dir string) error {
	if err := a.startRedis(ctx, dir, a.appendfsync); err != nil {
		return err
	}
	a.client = asynq.NewClient(a.redisOptions())
	a.inspector = asynq.NewInspector(a.redisOptions())
	return a.client.Ping()
}

// redisOptions returns client options that allow a connection for each producer and slot.
func (a *asynqSystem) redisOptions() asynq.RedisClientOpt {
	return asynq.RedisClientOpt{Addr: a.addr, PoolSize: max(a.setup.Producers, a.setup.Slots) + 8}
}

func (a *asynqSystem) Stop() error {
	var errs []error
	if a.client != nil {
		errs = append(errs, a.client.Close(), a.inspector.Close())
	}
	return errors.Join(append(errs, a.stop())...)
}

func (a *asynqSystem) Producer(context.Context) (Producer, error) {
	return asynqProducer{a.client}, nil
}

type asynqProducer struct{ client *asynq.Client }

func (p asynqProducer) Submit(ctx context.Context, payloads [][]byte) error {
	payload, err := singlePayload(payloads)
	if err != nil {
		return err
	}
	_, err = p.client.EnqueueContext(ctx, asynq.NewTask(asynqKind, payload))
	return err
}

func (p asynqProducer) Close() error { return nil }

func (a *asynqSystem) Consume(ctx context.Context, w Work) error {
	mux := asynq.NewServeMux()
	mux.HandleFunc(asynqKind, func(_ context.Context, task *asynq.Task) error {
		w.Handle(task.Payload())
		w.Confirmed(payloadNumber(task.Payload())) // asynq does not confirm completions to the client; see Completed
		return nil
	})
	n := 1
	if a.setup.Way == wayFourServers {
		n = min(maxClients, a.setup.Slots)
	}
	var servers []*asynq.Server
	defer func() {
		for _, s := range servers {
			s.Shutdown()
		}
	}()
	for i := range n {
		s := asynq.NewServer(a.redisOptions(), asynq.Config{
			Concurrency: splitEvenly(a.setup.Slots, n, i), LogLevel: asynq.FatalLevel,
			// With the default of 1 s, an idle server would notice new tasks that much later.
			TaskCheckInterval: time.Millisecond,
		})
		if err := s.Start(mux); err != nil {
			return err
		}
		servers = append(servers, s)
	}
	<-ctx.Done()
	return nil
}

// Completed returns asynq's own count of processed tasks.
func (a *asynqSystem) Completed(context.Context) (uint64, error) {
	info, err := a.inspector.GetQueueInfo("default")
	if errors.Is(err, asynq.ErrQueueNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return uint64(info.ProcessedTotal), nil
}
