package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

const workerSlots = 64

// dailyCron fires in about twelve hours, and so never during a run.
var dailyCron = fmt.Sprintf("30 %d * * *", time.Now().UTC().Add(12*time.Hour).Hour())

// eachOrder is the kind of the handlers that loop over the trial's orders. They return the orders'
// email addresses.
var eachOrder = task.Define[struct{}, []string]("each")

func emailOf(o order) string { return o.Email }

func ship(_ context.Context, o order) (string, error) { return o.Email, nil }

// startWorker starts a worker for the trial's queue, which runs plain tasks and the given routes.
func (t *trial) startWorker(schedules []client.Schedule, routes ...task.Route) (stop func()) {
	cfg := worker.Config{
		Masters: t.cluster.Addrs(), Queues: []worker.Queue{{Name: t.queue}}, Slots: workerSlots, Logger: silentLogger,
		Handlers: task.Handlers(append(routes, task.Handle(shipOrder, ship))...), Schedules: schedules,
	}
	ctx, cancel := context.WithCancel(t.ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		t.check(worker.Run(ctx, cfg))
	}()
	return func() {
		cancel()
		<-done
	}
}

// finishQueue runs a worker until the last of the tasks, which start in order, has finished.
func (t *trial) finishQueue(ids []uint64) {
	defer t.startWorker(nil)()
	t.collect(t.client.WaitAll(t.ctx, slices.Values(ids[max(0, len(ids)-workerSlots):])))
}

func (t *trial) expectEmails(got []string) { t.expect("results", got, mapSlice(t.orders, emailOf)) }

func goWork(t *trial) {
	ids := t.fillQueue()
	t.timed(func() { t.finishQueue(ids) })
	t.expectTasks(taskraftv1.TaskState_SUCCEEDED, len(t.orders))
}

func goRunOne(t *trial) {
	defer t.startWorker(nil)()
	var emails []string
	t.timed(func() {
		emails = mapSlice(t.orders, func(o order) string { return t.must(shipOrder.Run(t.ctx, t.client, o, t.inQueue())) })
	})
	t.expectEmails(emails)
}

func goRunMany(t *trial) {
	defer t.startWorker(nil)()
	emails := make([]string, len(t.orders))
	t.timed(func() {
		for _, ended := range t.collect(t.client.RunAll(t.ctx, slices.Values(mapSlice(t.orders, t.typedTask)))) {
			emails[ended.Place] = t.must(shipOrder.Result(ended.Task))
		}
	})
	t.expectEmails(emails)
}

// runEachOrder times one task with this handler, and returns its id. If not nil, meanwhile runs once
// the task is submitted.
func (t *trial) runEachOrder(handler func(context.Context, struct{}) ([]string, error), meanwhile func(id uint64)) (id uint64) {
	defer t.startWorker(nil, task.Workflow(eachOrder, handler))()
	var emails []string
	t.timed(func() {
		id = t.must(eachOrder.Submit(t.ctx, t.client, struct{}{}, t.inQueue(), func(spec *client.Task) { spec.CompleteOutput = true })).ID
		if meanwhile != nil {
			meanwhile(id)
		}
		emails = t.must(eachOrder.Wait(t.ctx, t.client, id))
	})
	t.expectEmails(emails)
	return id
}

// forEachOrder returns a handler that calls handle for one order after the other.
func (t *trial) forEachOrder(handle func(context.Context, order) (string, error)) func(context.Context, struct{}) ([]string, error) {
	return func(ctx context.Context, _ struct{}) ([]string, error) {
		emails := make([]string, len(t.orders))
		for i, o := range t.orders {
			email, err := handle(ctx, o)
			if err != nil {
				return nil, err
			}
			emails[i] = email
		}
		return emails, nil
	}
}

func (t *trial) expectNotes(got string) {
	t.expect("output", got, strings.Join(mapSlice(t.orders, func(o order) string { return o.Note + "\n" }), ""))
}

func goReport(t *trial) {
	id := t.runEachOrder(t.forEachOrder(func(ctx context.Context, o order) (string, error) {
		t.check(worker.Progress(ctx, float64(o.ID)/float64(len(t.orders)), o.Email))
		_, err := fmt.Fprintln(worker.Output(ctx, worker.Stdout), o.Note)
		return o.Email, err
	}), nil)
	var output strings.Builder
	t.check(t.client.CopyOutput(t.ctx, t.must(t.client.Get(t.ctx, id)), &output, &output))
	t.expectNotes(output.String())
}

func goReportToFile(t *trial) {
	file := t.must(os.Create(t.path(t.queue)))
	defer file.Close()
	t.runEachOrder(t.forEachOrder(func(_ context.Context, o order) (string, error) {
		_, err := fmt.Fprintln(file, o.Note)
		return o.Email, err
	}), nil)
	t.expectNotes(string(t.must(os.ReadFile(file.Name()))))
}

func goSteps(t *trial) {
	t.runEachOrder(t.forEachOrder(func(ctx context.Context, o order) (string, error) {
		return worker.Step(ctx, strconv.Itoa(o.ID), func(ctx context.Context) (string, error) { return ship(ctx, o) })
	}), nil)
}

func goChildren(t *trial) {
	t.runEachOrder(func(ctx context.Context, _ struct{}) ([]string, error) {
		return shipOrder.FanOut(ctx, "ship", t.orders, 0, t.inQueue()).Get(ctx)
	}, nil)
}

func goSignals(t *trial) {
	t.runEachOrder(t.forEachOrder(func(ctx context.Context, _ order) (string, error) {
		return worker.WaitSignal[string](ctx, "email", hangTimeout)
	}), func(id uint64) {
		for _, o := range t.orders {
			t.check(t.client.Signal(t.ctx, id, "email", o.Email))
		}
	})
}

func (t *trial) schedule(name string, o order) client.Schedule {
	spec := t.plainTask(o)
	spec.Queue = "default" // the same in all trials
	return client.Schedule{Name: name, Cron: dailyCron, Task: spec}
}

// goDeclare times the start of a worker whose schedules are stored, except for one. That schedule
// shows when the worker has compared all others.
func goDeclare(t *trial) {
	stored := mapSlice(t.orders, func(o order) client.Schedule { return t.schedule("order-"+strconv.Itoa(o.ID), o) })
	stop := t.startWorker(stored)
	t.await("the schedules are stored", func() bool { return len(t.must(t.client.Schedules(t.ctx))) >= len(stored) })
	stop()
	t.timed(func() {
		defer t.startWorker(append(stored, t.schedule(t.queue, order{})))()
		t.await("the new schedule is stored", func() bool {
			_, err := t.client.Schedule(t.ctx, t.queue, 0)
			return err == nil
		})
	})
}
