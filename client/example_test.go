package client_test

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// This example submits several tasks, and handles their results in one loop.
func ExampleClient_RunAll() {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer m.Close()
	m.Work(worker.Config{Default: upper})
	c := m.Client()

	words := []string{"hello", "die", "world"}
	var tasks []client.Task
	for _, w := range words {
		tasks = append(tasks, client.Task{Payload: []byte(w)})
	}
	results := make([]string, len(words))
	for e, err := range c.RunAll(context.Background(), slices.Values(tasks), client.WithInFlight(100)) {
		if err != nil {
			results[e.Place] = err.Error()
			continue
		}
		results[e.Place] = string(e.Task.GetResult())
	}
	fmt.Printf("%q\n", results)
	// Output: ["HELLO" "task 2 is DEAD: it had to" "WORLD"]
}

// SubmitAsync returns a Handle immediately, and the Handle later delivers the task's result.
func ExampleClient_SubmitAsync() {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer m.Close()
	m.Work(worker.Config{Default: upper})
	ctx, c := context.Background(), m.Client()

	h := c.SubmitAsync(ctx, client.Task{Payload: []byte("hello")})
	select {
	case <-h.Done():
	case <-ctx.Done():
	}
	t, err := h.Result()
	fmt.Println(string(t.GetResult()), err)
	// Output: HELLO <nil>
}

// The cluster map in the file that TASKRAFT_CLUSTERS names determines each queue's cluster, so a
// queue can move without a change to this code.
func ExampleOpenClusters() {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer m.Close()
	m.Work(worker.Config{Queues: []worker.Queue{{Name: "mail"}}, Default: upper})
	ctx := context.Background()

	clusters, err := client.OpenClusters(os.Getenv("TASKRAFT_CLUSTERS"), client.Config{Masters: m.Addrs()})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer clusters.Close()
	c := clusters.For("mail")
	r, err := c.Submit(ctx, client.Task{Queue: "mail", Payload: []byte("hello")})
	if err != nil {
		fmt.Println(err)
		return
	}
	t, err := c.Wait(ctx, r.ID)
	fmt.Println(string(t.GetResult()), err)
	// Output: HELLO <nil>
}
