package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/shape"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	stepTasks    = 500
	payloadBytes = 256
	// settleTime is the pause before a run's last step. It exceeds the time for which fsm leaves
	// finished tasks unpacked, so the last step packs the remaining ones. Otherwise the number of
	// packed tasks would depend on the machine's speed.
	settleTime = 6 * time.Second
)

// lockstepLoad is a producer and a worker that together have one request in flight, so timing
// cannot change how tasks are grouped into log entries. It does not use package worker, which sends
// completions whenever handlers return.
type lockstepLoad struct {
	client    *client.Client
	stream    taskraftv1.WorkerService_WorkClient
	shape     shape.Shape
	queues    int
	submitted uint64
}

// queueName returns the queue of the i-th task of a step.
func (l *lockstepLoad) queueName(i int) string { return "cost-" + strconv.Itoa(i%l.queues) }

// attach opens the worker's stream, which closes with ctx.
func (l *lockstepLoad) attach(ctx context.Context, leader *grpc.ClientConn) (err error) {
	if l.stream, err = taskraftv1.NewWorkerServiceClient(leader).Work(ctx); err != nil {
		return err
	}
	var queues []*taskraftv1.QueueWeight
	for i := range l.queues {
		queues = append(queues, &taskraftv1.QueueWeight{Queue: l.queueName(i)})
	}
	return l.stream.Send(&taskraftv1.WorkerMessage{Attach: &taskraftv1.Attach{
		WorkerId: "w", BootId: "1", Slots: stepTasks, Queues: queues,
		Ttl: durationpb.New(trialTimeout), // this worker sends no heartbeats
	}})
}

// run takes count tasks through their lifecycle. After each step it pauses for pauseFactor times
// the step's duration.
func (l *lockstepLoad) run(ctx context.Context, count, pauseFactor int) error {
	tasks := make([]client.Task, stepTasks)
	var pause time.Duration
	for remaining := count; remaining > 0; remaining -= stepTasks {
		if remaining == stepTasks {
			pause = settleTime
		}
		if err := sleep.For(ctx, pause); err != nil {
			return err
		}
		startTime := time.Now()
		for i := range tasks {
			l.submitted++
			tasks[i].Queue, tasks[i].Payload = l.queueName(i), make([]byte, payloadBytes)
			rand.Read(tasks[i].Payload) // so that bytes written depend little on compression
			l.shape.Apply(&tasks[i], l.submitted)
		}
		if _, err := l.client.SubmitMany(ctx, tasks); err != nil {
			return err
		}
		if err := l.complete(); err != nil {
			return fmt.Errorf("complete tasks: %w", err)
		}
		pause = time.Since(startTime) * time.Duration(pauseFactor)
	}
	return nil
}

// complete receives a step's tasks, completes them in one message, and waits for the outcomes.
func (l *lockstepLoad) complete() error {
	var report taskraftv1.WorkerMessage
	for len(report.Completions) < stepTasks {
		m, err := l.stream.Recv()
		if err != nil {
			return err
		}
		for _, a := range m.GetAssignments() {
			report.Completions = append(report.Completions, &taskraftv1.Completion{Task: a.GetTask(), Fence: a.GetFence()})
		}
	}
	if err := l.stream.Send(&report); err != nil {
		return err
	}
	for accepted := 0; accepted < stepTasks; {
		m, err := l.stream.Recv()
		if err != nil {
			return err
		}
		for _, o := range m.GetOutcomes() {
			if o.GetOutcome() != taskraftv1.Outcome_ACCEPTED {
				return fmt.Errorf("task %d has the outcome %s", o.GetTask(), o.GetOutcome())
			}
			accepted++
		}
	}
	return nil
}
