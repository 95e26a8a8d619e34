// Command goworker is the Go worker of make bench-collector. It is a program of its own, so that its
// memory does not include the benchmark's other libraries.
package main

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

type event struct {
	ID   int64  `json:"id"`
	Name string `json:"name"`
}

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL")+"&pool_max_conns=8")
	if err != nil {
		log.Fatal(err)
	}
	insertOne := func(ctx context.Context, e event) (struct{}, error) {
		_, err := pool.Exec(ctx, "INSERT INTO events VALUES ($1, $2)", e.ID, e.Name)
		return struct{}{}, err
	}
	insertMany := func(ctx context.Context, events []event) ([]worker.ItemResult[struct{}], error) {
		ids := make([]int64, len(events))
		names := make([]string, len(events))
		for i, e := range events {
			ids[i], names[i] = e.ID, e.Name
		}
		_, err := pool.Exec(ctx, "INSERT INTO events SELECT * FROM unnest($1::bigint[], $2::text[])", ids, names)
		return nil, err
	}
	log.Fatal(worker.Run(ctx, worker.Config{
		Masters: strings.Split(os.Getenv("TASKRAFT_MASTERS"), ","),
		Queues:  []worker.Queue{{Name: "rows"}},
		Slots:   200,
		Handlers: task.Handlers(
			task.Handle(task.Define[event, struct{}]("single"), insertOne),
			task.Handle(task.Define[event, struct{}]("collected"), worker.Collect(insertMany, worker.CollectOptions{})),
		),
	}))
}
