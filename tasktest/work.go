package tasktest

import (
	"context"
	"fmt"
	"sync"

	"github.com/taskraft/taskraft/worker"
)

// Worker is a worker that runs in this process.
type Worker struct {
	stop   func() error
	runCtx context.Context // cancelled when the worker stops
	id     string
}

// Work starts a worker that runs until [Worker.Stop] or [Master.Close]. Unset fields of cfg get
// defaults: the master's address, a unique id, eight slots and the master's logger. Unless you set
// MaxKept, the worker keeps no handlers alive, so a workflow is replayed after every wait, as can
// happen in production.
func (m *Master) Work(cfg worker.Config) *Worker {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(cfg.Masters) == 0 {
		cfg.Masters = m.Addrs()
	}
	if cfg.ID == "" {
		cfg.ID = fmt.Sprintf("w%d", len(m.workers)+1)
	}
	if cfg.Slots == 0 {
		cfg.Slots = 8
	}
	if cfg.MaxKept == 0 {
		cfg.MaxKept = -1
	}
	if cfg.Logger == nil {
		cfg.Logger = m.cfg.Logger
	}
	ctx, cancel := context.WithCancel(context.Background())
	exited := make(chan error, 1)
	go func() {
		defer cancel()
		exited <- worker.Run(ctx, cfg)
	}()
	w := &Worker{runCtx: ctx, id: cfg.ID, stop: sync.OnceValue(func() error {
		cancel()
		if err := <-exited; err != nil {
			return fmt.Errorf("run worker %s: %w", cfg.ID, err)
		}
		return nil
	})}
	m.workers = append(m.workers, w)
	return w
}

// runningWorkers returns the ids of the workers that have not stopped. The caller must hold m.mu.
func (m *Master) runningWorkers() (ids []string) {
	for _, w := range m.workers {
		if w.runCtx.Err() == nil {
			ids = append(ids, w.id)
		}
	}
	return ids
}

// Stop shuts the worker down gracefully, and returns the error that stopped it, if any.
func (w *Worker) Stop() error { return w.stop() }
