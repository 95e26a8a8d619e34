package sealed_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/taskraft/taskraft/sealed"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

var Greet = task.Define[string, string]("greet")

func greet(_ context.Context, name string) (string, error) { return "Hello, " + name, nil }

// This example runs a typed task whose payload and result the masters cannot read.
func Example() {
	dir, err := os.MkdirTemp("", "sealed")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "sealing.json")
	if err := sealed.NewKeys(file); err != nil {
		fmt.Println(err)
		return
	}
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer m.Close()

	keys, err := sealed.ReadKeys(file)
	if err != nil {
		fmt.Println(err)
		return
	}
	m.Work(worker.Config{
		Middleware: []worker.Middleware{keys.Handler},
		Handlers:   task.Handlers(task.Handle(Greet, greet)),
	})
	answer, err := runSealed(context.Background(), m, keys, "Ada")
	fmt.Println(answer, err)
	// Output: Hello, Ada <nil>
}

func runSealed(ctx context.Context, m *tasktest.Master, keys *sealed.Keys, name string) (string, error) {
	c := m.Client()
	t, err := Greet.Task(name)
	if err != nil {
		return "", err
	}
	if t, err = keys.Seal(t); err != nil {
		return "", err
	}
	record, err := c.SubmitAsync(ctx, t).Result()
	if err != nil {
		return "", err
	}
	if record, err = keys.Open(record); err != nil {
		return "", err
	}
	return Greet.Result(record)
}
