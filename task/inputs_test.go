package task_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestFollowUpKnowsItsDeletedInput(t *testing.T) {
	export, ended := task.Define[int, int]("export"), task.Define[any, string]("ended")
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	callback, err := ended.Task(nil)
	if err != nil {
		t.Fatal(err)
	}
	receipt, err := export.Submit(ctx, c, 7, func(t *client.Task) { t.RequestID, t.FollowUp = "job-7", []client.Task{callback} })
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = c.Cancel(ctx, receipt.ID, "withdrawn")
	if err := errors.Join(err, c.Delete(ctx, receipt.ID)); err != nil {
		t.Fatal(err)
	}

	m.Work(worker.Config{Handlers: task.Handlers(task.Handle(ended, func(ctx context.Context, _ any) (string, error) {
		for in, err := range export.Inputs(ctx) {
			return fmt.Sprintf("%s %s %s: %v", in.RequestID, in.State, in.Reason, in.Err), err
		}
		return "no input", nil
	}))})
	const want = "job-7 CANCELLED withdrawn: input task 1 is deleted"
	if got, err := ended.Wait(ctx, c, receipt.ID+1); got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
