package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

const (
	queueName = "soak"
	// tasksPerRound tasks are submitted every second. The first task of each round fails.
	tasksPerRound     = 40
	roundsPerSample   = 10
	roundsPerDeletion = 120
)

// runLoad runs rounds of tasks for duration, and calls sample after every roundsPerSample rounds.
func runLoad(ctx context.Context, cl *client.Client, masters []string, duration time.Duration, sample func() error) error {
	var working sync.WaitGroup
	defer working.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	cfg := worker.DefaultConfig()
	cfg.Masters = masters
	cfg.ID = "soak"
	cfg.Slots = tasksPerRound
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.Queues = []worker.Queue{{Name: queueName}}
	cfg.Handlers = map[string]worker.Handler{"succeed": handle, "fail": handle}
	working.Go(func() { cancel(worker.Run(ctx, cfg)) })

	var nextToDelete uint64
	tick := time.Tick(time.Second)
	for n, end := 0, time.Now().Add(duration); time.Now().Before(end); n++ {
		failed, err := runRound(ctx, cl, n)
		if err == nil && n%roundsPerDeletion == 0 {
			if nextToDelete != 0 { // the task has reached the masters' files by now
				err = cl.Delete(ctx, nextToDelete)
			}
			nextToDelete = failed
		}
		if err == nil && n%roundsPerSample == 0 {
			err = sample()
		}
		if err != nil {
			return fmt.Errorf("round %d: %w", n, errors.Join(err, context.Cause(ctx)))
		}
		<-tick
	}
	return nil
}

// runRound submits the tasks of round n, waits for the task that fails, and returns its id.
func runRound(ctx context.Context, cl *client.Client, n int) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	tasks := make([]client.Task, tasksPerRound)
	for i := range tasks {
		tasks[i] = client.Task{Queue: queueName, Kind: "succeed", Payload: make([]byte, 256), MaxAttempts: 1}
		rand.Read(tasks[i].Payload) // incompressible, so that the size limits are reached
	}
	tasks[0].Kind, tasks[0].Payload = "fail", []byte(roundMarker(n))
	receipts, err := cl.SubmitMany(ctx, tasks)
	if err != nil {
		return 0, err
	}
	_, err = cl.Wait(ctx, receipts[0].ID)
	return receipts[0].ID, err
}

// handle copies the payload to the output and, if the task is to fail, to its error.
func handle(ctx context.Context, t *worker.Task) (worker.Result, error) {
	_, err := worker.Output(ctx, worker.Stdout).Write(t.Payload)
	if t.Kind == "fail" {
		err = errors.New(string(t.Payload))
	}
	return worker.Result{}, err
}
