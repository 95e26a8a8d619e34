package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

const (
	queueName = "bench"
	// maxClients is the number of workers or connections among which the slots are divided, for
	// systems that offer the choice. NATS producers share as many connections.
	maxClients = 4
)

// taskraftSystem is three masters with their default settings.
type taskraftSystem struct {
	setup   Setup
	cluster *localcluster.Cluster
	client  *client.Client
	keyFile string // path of the cluster key; empty means no TLS
}

func newTaskraft(s Setup) System { return &taskraftSystem{setup: s} }

func (t *taskraftSystem) Start(ctx context.Context, dir string) error {
	if t.setup.Taskraft == "" {
		return fmt.Errorf("taskraft: %w", ErrUnavailable)
	}
	var err error
	t.cluster, err = localcluster.NewCluster(t.setup.Taskraft, dir, 3, "--log-level", "warn")
	if err != nil {
		return err
	}
	if t.setup.TLS {
		t.keyFile = filepath.Join(dir, "cluster.key")
		if out, err := exec.CommandContext(ctx, t.setup.Taskraft, "key", "new", t.keyFile).CombinedOutput(); err != nil {
			return fmt.Errorf("key new: %w: %s", err, out)
		}
		if err := t.cluster.UseKey(t.keyFile); err != nil {
			return err
		}
	}
	if err := t.cluster.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if _, err := t.cluster.Leader(ctx); err != nil {
		return fmt.Errorf("%w\n%s", err, t.cluster.Logs())
	}
	t.client, err = client.New(client.Config{Masters: t.cluster.Addrs(), ClusterKeyFile: t.keyFile})
	return err
}

func (t *taskraftSystem) Stop() error {
	var errs []error
	if t.client != nil {
		errs = append(errs, t.client.Close())
	}
	if t.cluster != nil {
		errs = append(errs, t.cluster.Close())
	}
	return errors.Join(errs...)
}

func (t *taskraftSystem) PIDs() []int {
	var pids []int
	for _, m := range t.cluster.Masters() {
		pids = append(pids, m.Process().PID())
	}
	return pids
}

func (t *taskraftSystem) KillLeader(ctx context.Context) (func(context.Context) error, error) {
	leader, err := t.cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	if err := leader.Kill(); err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		if err := leader.Start(); err != nil {
			return err
		}
		return t.cluster.AwaitCatchUp(ctx, leader)
	}, nil
}

func (t *taskraftSystem) Producer(context.Context) (Producer, error) {
	tasks := make([]client.Task, t.setup.Batch)
	for i := range tasks {
		tasks[i].Queue = queueName
	}
	return &taskraftProducer{client: t.client, tasks: tasks, shape: t.setup.Shape}, nil
}

type taskraftProducer struct {
	client *client.Client
	tasks  []client.Task // reused by every call
	shape  shape.Shape
}

func (p *taskraftProducer) Submit(ctx context.Context, payloads [][]byte) error {
	tasks := p.tasks[:len(payloads)]
	for i, payload := range payloads {
		tasks[i].Payload = payload
		p.shape.Apply(&tasks[i], payloadNumber(payload))
	}
	var err error
	if len(tasks) == 1 {
		_, err = p.client.Submit(ctx, tasks[0])
	} else {
		_, err = p.client.SubmitMany(ctx, tasks)
	}
	return err
}

func (p *taskraftProducer) Close() error { return nil }

func (t *taskraftSystem) Consume(ctx context.Context, w Work) error {
	n := min(maxClients, t.setup.Slots)
	errs := make([]error, n)
	var workers sync.WaitGroup
	for i := range n {
		cfg := worker.DefaultConfig()
		cfg.Masters = t.cluster.Addrs()
		cfg.ClusterKeyFile = t.keyFile
		cfg.ID = fmt.Sprintf("bench-%d", i)
		cfg.Queues = []worker.Queue{{Name: queueName}}
		cfg.Slots = splitEvenly(t.setup.Slots, n, i)
		cfg.Logger = slog.New(slog.DiscardHandler)
		cfg.Default = func(_ context.Context, task *worker.Task) (worker.Result, error) {
			w.Handle(task.Payload)
			return worker.Result{}, nil
		}
		cfg.OnOutcome = func(s worker.Settled) {
			// DUPLICATE is the response to a retry whose first response was lost.
			if s.Verb == worker.VerbComplete && (s.Outcome == taskraftv1.Outcome_ACCEPTED || s.Outcome == taskraftv1.Outcome_DUPLICATE) {
				w.Confirmed(s.Task)
			}
		}
		workers.Go(func() { errs[i] = worker.Run(ctx, cfg) })
	}
	workers.Wait()
	return errors.Join(errs...)
}

// splitEvenly splits total into n parts that differ by at most one, and returns the i-th part.
func splitEvenly(total, n, i int) int {
	part := total / n
	if i < total%n {
		part++
	}
	return part
}
