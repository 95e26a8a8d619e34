// Command gocollector is the Go worker of the collector case.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

const invalidRow, heldRow, rejectedRow = 113, 120, -1
const hangingRow, lockedRow, crashingRow = 1005, 1500, 2000

func main() {
	double := worker.Collect(doubleRows, worker.CollectOptions{Size: 50, Wait: 200 * time.Millisecond})
	doubleWhenFull := worker.Collect(doubleRows, worker.CollectOptions{Size: 4, Wait: time.Hour})
	record := func(ctx context.Context, row int) (int, error) {
		if row < crashingRow {
			return double(ctx, row)
		}
		return doubleWhenFull(ctx, row)
	}
	log.Fatal(worker.Run(context.Background(), worker.Config{
		Masters:  strings.Split(os.Getenv("TASKRAFT_MASTERS"), ","),
		ID:       os.Getenv("WORKER"),
		Slots:    100,
		Queues:   []worker.Queue{{Name: os.Getenv("QUEUE")}},
		Handlers: task.Handlers(task.Handle(task.Define[int, int]("record"), record)),
	}))
}

func doubleRows(_ context.Context, rows []int) ([]worker.ItemResult[int], error) {
	held := slices.ContainsFunc(rows, func(row int) bool { return row == heldRow || (row >= lockedRow && row < crashingRow) })
	if err := logCall(held); err != nil {
		return nil, err
	}
	for held {
		time.Sleep(10 * time.Millisecond)
		_, err := os.Stat(os.Getenv("RELEASED"))
		held = err != nil
	}
	if slices.Contains(rows, hangingRow) {
		time.Sleep(time.Hour)
	}
	if slices.Contains(rows, crashingRow) {
		os.Exit(3)
	}
	if slices.Contains(rows, rejectedRow) {
		return nil, worker.Permanent(errors.New("rejected call"))
	}
	results := make([]worker.ItemResult[int], len(rows))
	for i, row := range rows {
		if row == invalidRow {
			results[i].Err = worker.Permanent(errors.New("invalid row"))
		} else {
			results[i].Value = 2 * row
		}
	}
	return results, nil
}

func logCall(held bool) error {
	calls, err := os.OpenFile(os.Getenv("LEDGER")+"-"+os.Getenv("QUEUE"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	line := "call"
	if held {
		line = "held"
	}
	_, err = fmt.Fprintln(calls, line)
	return errors.Join(err, calls.Close())
}
