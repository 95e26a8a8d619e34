// Gocontrols is the Go worker of the cases for holds, declared schedules, limits, names and callbacks.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

type input struct {
	Hold    string  `json:"hold"`
	Seconds float64 `json:"seconds"`
	Fail string `json:"fail"`
}

func send(ctx context.Context, in input) (any, error) {
	delay := time.Duration(in.Seconds * float64(time.Second))
	switch {
	case in.Hold == "" || worker.TaskOf(ctx).Attempt > 1:
		return nil, nil
	case in.Hold == "key":
		return nil, worker.HoldKey(delay)
	}
	return nil, worker.HoldQueue(delay)
}

func limited(_ context.Context, in input) (any, error) {
	time.Sleep(time.Duration(in.Seconds * float64(time.Second)))
	return nil, nil
}

func job(ctx context.Context, in input) (string, error) {
	return worker.TaskOf(ctx).RequestID, map[string]error{"transient": io.ErrUnexpectedEOF, "invalid": errors.New("invalid")}[in.Fail]
}

func isTransient(err error) bool { return errors.Is(err, io.ErrUnexpectedEOF) }

func ended(ctx context.Context, _ any) (text string, _ error) {
	for in, err := range worker.Inputs(ctx) {
		if err != nil {
			return "", err
		}
		text += fmt.Sprintf("%s %s %s", in.RequestID, in.State, in.Reason)
	}
	return text, nil
}

func main() {
	queue := os.Getenv("QUEUE")
	useQueue := func(t *client.Task) { t.Queue = queue }
	limit := worker.Limit{MaxRunning: 2, Rate: client.RateLimit{Tokens: 20, Period: time.Second}}
	cfg := worker.Config{
		Masters: strings.Split(os.Getenv("TASKRAFT_MASTERS"), ","), ID: os.Getenv("WORKER"), App: os.Getenv("APP"),
		Queues: []worker.Queue{{Name: queue}}, Slots: 4,
		Handlers: task.Handlers(
			task.Handle(task.Define[input, any]("send", useQueue), send),
			task.Handle(task.Define[input, any]("limited", useQueue).WithLimit(limit), limited),
			task.Handle(task.Define[input, string]("job", useQueue).WithRetryIf(isTransient), job),
			task.Handle(task.Define[any, string]("ended", useQueue), ended),
		),
	}
	var crons map[string]string
	if err := json.Unmarshal([]byte(os.Getenv("SCHEDULES")), &crons); err != nil {
		log.Fatal(err)
	}
	for name, cron := range crons {
		cfg.Schedules = append(cfg.Schedules, client.Schedule{Name: name, Cron: cron, Task: client.Task{Queue: queue, Kind: "send"}})
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := worker.Run(ctx, cfg)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}
