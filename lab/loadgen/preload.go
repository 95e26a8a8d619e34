package loadgen

import (
	"context"
	"sync"

	"github.com/taskraft/taskraft/client"
)

// Preload submits n tasks, numbered from 1, with the producers of cfg and without workers. It
// returns the names of their queues, and stops at the first failed submit. If adjust is not nil, it
// is called concurrently to change each task after its shape was applied.
func Preload(ctx context.Context, cfg Config, n int, adjust func(*client.Task)) (queues []string, err error) {
	r, err := newLoadRun(cfg)
	if err != nil {
		return nil, err
	}
	defer r.clients.close()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var producers sync.WaitGroup
	for i := range cfg.Producers {
		producers.Go(func() { r.newProducer(i).preload(ctx, uint64(n), adjust, stop) })
	}
	producers.Wait()
	return r.queues, context.Cause(ctx)
}

func (p *producer) preload(ctx context.Context, n uint64, adjust func(*client.Task), fail context.CancelCauseFunc) {
	for first := p.reserveTaskNumbers(); first <= n; first = p.reserveTaskNumbers() {
		p.prepare(first, p.now())
		tasks := p.tasks[:min(uint64(len(p.tasks)), n-first+1)]
		if adjust != nil {
			for i := range tasks {
				adjust(&tasks[i])
			}
		}
		if _, err := p.submit(ctx, tasks); err != nil {
			fail(err)
			return
		}
	}
}
