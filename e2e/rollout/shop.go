package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// shop is the application that runs during an upgrade. Its orders leave dead letters, unfinished
// batches and suspended workflows under every mix of versions, and these must all succeed once the
// upgrade is finalized.
type shop struct {
	client *client.Client

	stopOrders, stopWorker context.CancelFunc
	ordering, working      sync.WaitGroup

	orders           int
	tasks, workflows []uint64
	err              error // the error of the last order

	repaired                 atomic.Bool
	charges, reports, clocks atomic.Int64
}

func startShop(ctx context.Context, admin *client.Client, cfg client.Config) (*shop, error) {
	if _, err := admin.UpdateQueue(ctx, "receipts", client.QueueSettings{RetainCount: new(uint64(3))}); err != nil {
		return nil, err
	}
	cl, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	s := &shop{client: cl}
	if _, err := admin.CreateSchedule(ctx, client.Schedule{Name: "clock", Cron: "@every 1s", Task: client.Task{Queue: "shop", Kind: "clock"}}); err != nil {
		return nil, errors.Join(err, cl.Close())
	}
	var working, ordering context.Context
	working, s.stopWorker = context.WithCancel(ctx)
	ordering, s.stopOrders = context.WithCancel(ctx)
	s.working.Go(func() {
		_ = worker.Run(working, worker.Config{
			Masters: cfg.Masters, TokenFile: cfg.TokenFile, Queues: []worker.Queue{{Name: "shop"}, {Name: "receipts"}}, Slots: 16,
			Handlers: map[string]worker.Handler{
				"mail": countingHandler(new(atomic.Int64)), "report": countingHandler(&s.reports), "clock": countingHandler(&s.clocks), "ship": s.ship,
				"checkout": worker.Workflow(s.checkout),
			},
		})
	})
	s.ordering.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); s.err == nil && ordering.Err() == nil; <-tick {
			s.err = s.order(ctx)
		}
	})
	return s, nil
}

func (s *shop) close() error {
	s.stopOrders()
	s.stopWorker()
	s.ordering.Wait()
	s.working.Wait()
	return s.client.Close()
}

func (s *shop) order(ctx context.Context) error {
	s.orders++
	id := strconv.Itoa(s.orders)
	mail := client.Task{Queue: "shop", Kind: "mail", Payload: []byte(id), Labels: map[string]string{"order": id}}
	b, err := s.client.SubmitBatch(ctx, client.Batch{
		RequestID: id, Tasks: []client.Task{mail, {Queue: "shop", Kind: "ship"}}, OnSuccess: []client.Task{{Queue: "shop", Kind: "report"}},
	})
	if err != nil {
		return err
	}
	s.tasks = append(s.tasks, b.First, b.First+1)
	// Retention removes the tasks of this queue while they still have callbacks.
	if _, err := s.client.Submit(ctx, client.Task{Queue: "receipts", Kind: "mail", RequestID: id, OnSuccess: []client.Task{mail}}); err != nil {
		return err
	}
	r, err := s.client.Submit(ctx, client.Task{Queue: "shop", Kind: "checkout", UniqueKey: id})
	s.tasks, s.workflows = append(s.tasks, r.ID), append(s.workflows, r.ID)
	return err
}

func countingHandler(n *atomic.Int64) worker.Handler {
	return func(context.Context, *worker.Task) (worker.Result, error) {
		n.Add(1)
		return worker.Result{}, nil
	}
}

func (s *shop) ship(_ context.Context, t *worker.Task) (worker.Result, error) {
	if !s.repaired.Load() {
		return worker.Result{}, worker.Permanent(fmt.Errorf("parcel %d: the carrier is down", t.ID))
	}
	return worker.Result{}, nil
}

func (s *shop) checkout(ctx context.Context, _ *worker.Task) (worker.Result, error) {
	_, err := worker.Step(ctx, "charge", func(context.Context) (int64, error) { return s.charges.Add(1), nil })
	if err == nil {
		err = worker.Sleep(ctx, "settle", 300*time.Millisecond)
	}
	if err == nil {
		_, err = worker.CallTask(ctx, "confirm", &taskraftv1.TaskSpec{Queue: "shop", Kind: "mail"})
	}
	if err == nil {
		_, err = worker.WaitSignal[bool](ctx, "approve", 0)
	}
	return worker.Result{}, err
}

// finish retries the dead letters, approves the workflows, and checks that every order has had its effects once.
func (s *shop) finish(ctx context.Context, admin *client.Client) error {
	s.stopOrders()
	s.ordering.Wait()
	if s.err != nil {
		return fmt.Errorf("order %d: %w", s.orders, s.err)
	}
	for _, id := range s.workflows {
		if err := s.client.Signal(ctx, id, "approve", true); err != nil {
			return err
		}
	}
	if _, err := s.countUnsuccessful(ctx); err != nil {
		return err
	}
	s.repaired.Store(true)
	dead, err := admin.RetryDead(ctx, client.DeadFilter{Queue: "shop"})
	if err = errors.Join(err, admin.DeleteSchedule(ctx, "clock"), awaitEmpty(ctx, admin)); err != nil {
		return err
	}
	failed, err := s.countUnsuccessful(ctx)
	fmt.Printf("rollout: orders=%d dead_letters_retried=%d batch_callbacks=%d workflows=%d charges=%d schedule_runs=%d unsuccessful=%d\n",
		s.orders, dead, s.reports.Load(), len(s.workflows), s.charges.Load(), s.clocks.Load(), failed)
	if err == nil && (failed > 0 || int(dead) != s.orders || int(s.reports.Load()) != s.orders || int(s.charges.Load()) != len(s.workflows)) {
		err = invariant.Violation("S1, S4", "work was lost or repeated")
	}
	return err
}

// countUnsuccessful waits until the orders' tasks have finished, and counts those that have not succeeded.
func (s *shop) countUnsuccessful(ctx context.Context) (n int, err error) {
	for _, id := range s.tasks {
		t, err := s.client.Wait(ctx, id)
		if err != nil {
			return n, err
		}
		if t.GetState() != taskraftv1.TaskState_SUCCEEDED {
			n++
		}
	}
	return n, nil
}

func awaitEmpty(ctx context.Context, admin *client.Client) error {
	for tick := time.Tick(50 * time.Millisecond); ; <-tick {
		if n, err := admin.CountLive(ctx, "queue=shop"); n == 0 || err != nil {
			return err
		}
	}
}
