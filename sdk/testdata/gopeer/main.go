// Command gopeer is the Go side of the cross-language conformance cases. By default it runs a
// worker of typed tasks until its standard input closes. With the argument "submit", it submits
// typed tasks instead.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

type (
	mail struct {
		To, Text string
		Copies   []string
		Raw      []byte
	}
	sent struct {
		Bytes int
		Head  []byte
	}
	leg struct {
		By, Key string
		Raw     []byte
	}
)

// This program handles the kinds that start with "go-", and the SDK under test handles the others.
var (
	inGo    = func(t *client.Task) { t.Queue = "go" }
	goSend  = task.Define[mail, sent]("go-send", inGo)
	goGreet = task.Define[string, string]("go-greet", inGo)
	goAsk   = task.Define[string, string]("go-ask", inGo)
	relay   = task.Define[string, []leg]("relay", func(t *client.Task) { t.Queue = "relay" }) // handled by both sides
	letter  = task.Define[mail, sent]("letter", func(t *client.Task) { t.Queue = "sdk" })
	greet   = task.Define[string, string]("greet", func(t *client.Task) { t.Queue = "sdk" })
)

func handleSend(_ context.Context, m mail) (sent, error) {
	return sent{Bytes: len(m.To+m.Text+strings.Join(m.Copies, "")) + len(m.Raw), Head: m.Raw[:1]}, nil
}

// handleAsk calls a task that the SDK under test handles.
func handleAsk(ctx context.Context, name string) (string, error) {
	return greet.Call(ctx, "greet", name)
}

// handleRelay runs a workflow that changes languages between attempts. It resumes where the handler
// of the SDK under test has stopped, or the other way round.
func handleRelay(ctx context.Context, name string) ([]leg, error) {
	first, err := worker.Step(ctx, "first", func(ctx context.Context) (leg, error) {
		return leg{By: "Go", Key: worker.StepKey(ctx), Raw: []byte{255}}, nil
	})
	if err != nil {
		return nil, err
	}
	baton, err := worker.WaitSignal[string](ctx, "baton", 0)
	if err != nil {
		return nil, err
	}
	second, err := worker.Step(ctx, "second", func(ctx context.Context) (leg, error) {
		return leg{By: "Go after " + first.By + " with " + baton, Key: worker.StepKey(ctx), Raw: append(first.Raw, 0)}, nil
	})
	if err != nil {
		return nil, err
	}
	_, err = worker.WaitSignal[any](ctx, "finish", time.Hour)
	return []leg{first, second, {By: baton, Key: worker.StepKey(ctx), Raw: []byte(name)}}, err
}

func main() {
	masters := strings.Split(os.Args[1], ",")
	run := work
	if len(os.Args) > 2 {
		run = submit
	}
	if err := run(masters); err != nil {
		fmt.Fprintln(os.Stderr, "gopeer:", err)
		os.Exit(1)
	}
}

func work(masters []string) error {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	cfg := worker.DefaultConfig()
	cfg.Masters = masters
	cfg.Queues = []worker.Queue{{Name: "go"}, {Name: "relay"}}
	handleGreet := func(_ context.Context, name string) (string, error) { return "Hello, " + name, nil }
	cfg.Handlers = task.Handlers(task.Handle(goSend, handleSend), task.Handle(goGreet, handleGreet),
		task.Workflow(goAsk, handleAsk), task.Workflow(relay, handleRelay))
	return worker.Run(ctx, cfg)
}

func submit(masters []string) error {
	c, err := client.New(client.Config{Masters: masters})
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := letter.Run(context.Background(), c, mail{To: "ada", Text: "hi", Raw: []byte{255, 0}})
	if err != nil {
		return err
	}
	g, err := greet.Run(context.Background(), c, "Ada")
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(map[string]any{"sent": s, "greeting": g})
}
