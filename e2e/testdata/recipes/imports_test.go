package myapp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

var (
	batches      []int              // the first row of each saved batch
	secondResult = make(chan error) // ends the second batch, unless its handler is asked to stop first
)

func readRows(_ context.Context, upload string) (rows []int, err error) {
	if upload == "invalid" {
		return nil, worker.Permanent(errors.New("not a CSV file"))
	}
	for row := range 2000 {
		rows = append(rows, row)
	}
	return rows, nil
}

func upsertRows(ctx context.Context, rows []int) (err error) {
	if rows[0] == 500 {
		select {
		case err = <-secondResult:
		case <-ctx.Done():
		}
	}
	if err == nil {
		batches = append(batches, rows[0])
	}
	return err
}

func TestImports(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	m, c := start(t, "imports", task.Handle(ImportFile, importFile))
	m.SkipWaits()
	awaitStatus := func(id uint64, want string) {
		t.Helper()
		until(t, want, func() bool { return fmt.Sprint(must(ImportStatus(ctx, c, id))) == want })
	}

	id := must(StartImport(ctx, c, "a.csv"))
	expect(t, "a double click", must(StartImport(ctx, c, "a.csv")), id)
	awaitStatus(id, "map[failures:0 fraction:0.25 state:RUNNING]")
	secondResult <- errors.New("the database is down")
	awaitStatus(id, "map[failures:1 fraction:0.25 state:RUNNING]")
	secondResult <- nil
	expect(t, "rows", must(ImportFile.Wait(ctx, c, id)), 2000)
	expect(t, "batches", fmt.Sprint(batches), "[0 0 500 1000 1500]")
	expect(t, "timeout", must(c.Get(ctx, id)).GetSpec().GetTimeout().AsDuration(), time.Hour)

	awaitStatus(must(StartImport(ctx, c, "invalid")), "map[failures:1 fraction:0 state:DEAD]")

	batches = nil
	id = must(StartImport(ctx, c, "b.csv"))
	awaitStatus(id, "map[failures:0 fraction:0.25 state:RUNNING]")
	expect(t, "cancel", CancelImport(ctx, c, id), nil)
	awaitState(t, c, id, "CANCELLED")
	expect(t, "batches before the cancellation", fmt.Sprint(batches), "[0 500]")

	id = must(ImportFile.Submit(ctx, c, "b.csv", func(t *client.Task) { t.Timeout = 100 * time.Millisecond })).ID
	expect(t, "timeouts", awaitState(t, c, id, "DEAD").GetFailures(), 3)
	expect(t, "the last batch before a timeout", slices.Max(batches), 500)
}
