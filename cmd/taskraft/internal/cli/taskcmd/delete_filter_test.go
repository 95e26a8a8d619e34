package taskcmd

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// countAll returns a deletion of all tasks that has counted its matches.
func countAll(t *testing.T, c *client.Client) *bulkDeletion {
	a := &app.App{Err: io.Discard, Config: app.Config{CallTimeout: time.Minute}}
	d := &bulkDeletion{app: a, client: c, filter: "id>=1", preview: new(taskraftv1.PreviewTasksResponse)}
	if err := d.count(t.Context()); err != nil {
		t.Fatal(err)
	}
	return d
}

func wantDeleted(t *testing.T, d *bulkDeletion, count uint64, remaining ...uint64) {
	t.Helper()
	if err := d.deleteAll(t.Context()); err != nil || d.deleted != count || d.preview.GetCount() != count {
		t.Errorf("deleted %d of %d tasks, want %d: %v", d.deleted, d.preview.GetCount(), count, err)
	}
	var ids []uint64
	for task, err := range d.client.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, task.GetId())
	}
	if !slices.Equal(ids, remaining) {
		t.Errorf("the tasks %v remain, want %v", ids, remaining)
	}
}

func TestDeletionSparesTasksThatFinishAfterTheCount(t *testing.T) {
	c := tasktest.Start(t).Client()
	if _, err := c.SubmitMany(t.Context(), slices.Repeat([]client.Task{{Kind: "a"}}, 3)); err != nil {
		t.Fatal(err)
	}
	kill := func(id uint64) {
		if _, _, err := c.Kill(t.Context(), id, ""); err != nil {
			t.Fatal(err)
		}
	}
	kill(2)
	d := countAll(t, c)
	kill(1)
	kill(3)
	wantDeleted(t, d, 1, 3, 1)
}

func TestDeletionCountsChildrenThatGoWithTheirWorkflow(t *testing.T) {
	parent, child := task.Define[int, int]("parent"), task.Define[int, int]("child")
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(
		task.Handle(child, func(_ context.Context, n int) (int, error) { return n, nil }),
		task.Workflow(parent, func(ctx context.Context, _ int) (int, error) {
			if _, err := child.Call(ctx, "child", 1); err != nil {
				return 0, err
			}
			return 0, worker.Permanent(errors.New("broken"))
		}),
	)})
	const workflows = 20
	for range workflows {
		if _, err := parent.Run(t.Context(), m.Client(), 0); err == nil {
			t.Fatal("the workflow has succeeded")
		}
	}
	wantDeleted(t, countAll(t, m.Client()), 2*workflows)
}
