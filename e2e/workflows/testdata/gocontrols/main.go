// Gocontrols is the Go worker of the cases for holds and declared schedules.
package main

import (
	"context"
	"encoding/json"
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

func main() {
	queue := os.Getenv("QUEUE")
	useQueue := func(t *client.Task) { t.Queue = queue }
	cfg := worker.Config{
		Masters: strings.Split(os.Getenv("TASKRAFT_MASTERS"), ","), ID: os.Getenv("WORKER"), App: os.Getenv("APP"),
		Queues: []worker.Queue{{Name: queue}}, Slots: 4, Handlers: task.Handlers(task.Handle(task.Define[input, any]("send", useQueue), send)),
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
