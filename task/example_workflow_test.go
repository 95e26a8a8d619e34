package task_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

var Account = task.Define[int, int]("account")

const (
	Deposit  = task.Request[int, int]("deposit")
	Withdraw = task.Request[int, int]("withdraw")
)

func account(ctx context.Context, balance int) (int, error) {
	g, ctx := worker.NewGroup(ctx)
	receiving, stop := context.WithCancel(ctx)
	defer stop()
	serve := func(name task.Request[int, int], sign int) error {
		for !worker.ShouldRestart(ctx) {
			request, err := name.Next(ctx, 0).Get(receiving)
			if errors.Is(err, context.Canceled) {
				return nil
			}
			if err != nil {
				return err
			}
			ok, err := request.Validate(ctx, func(amount int) error {
				if amount <= 0 || balance+sign*amount < 0 {
					return errors.New("invalid amount")
				}
				return nil
			})
			if ok {
				balance += sign * request.Value
				err = request.Answer(ctx, balance)
			}
			if err != nil {
				return err
			}
		}
		stop() // ends the wait of the other branch
		return nil
	}
	g.Go(func() error { return serve(Deposit, 1) })
	g.Go(func() error { return serve(Withdraw, -1) })
	if err := g.Wait(); err != nil {
		return 0, err
	}
	return 0, Account.Restart(ctx, balance)
}

// This account serves each request in a branch, and restarts before its history is full.
func ExampleWorkflow() {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer m.Close()
	m.Work(worker.Config{
		Handlers: task.Handlers(task.Workflow(Account, account)),
	})
	ctx, c := context.Background(), m.Client()
	start, err := Account.Task(0)
	if err != nil {
		fmt.Println(err)
		return
	}
	ada := client.Signal{UniqueKey: "account-ada", Start: &start}
	fmt.Println(Deposit.Ask(ctx, c, ada, 30))
	fmt.Println(Withdraw.Ask(ctx, c, ada, 20))
	_, err = Withdraw.Ask(ctx, c, ada, 20)
	fmt.Println(errors.Is(err, client.ErrRejected))
	// Output:
	// 30 <nil>
	// 10 <nil>
	// true
}

func announce(ctx context.Context, people []string) (int, error) {
	sent := 0
	g, ctx := worker.NewGroup(ctx)
	for _, to := range people {
		g.Go(func() error {
			if err := worker.Sleep(ctx, "wait for "+to, 10*time.Millisecond); err != nil {
				return err
			}
			if _, err := SendMail.Call(ctx, "mail "+to, Mail{To: to, Text: "We are open"}); err != nil {
				return err
			}
			sent++
			return nil
		})
	}
	err := g.Wait()
	return sent, err
}

// The branches of this workflow share a counter without a mutex.
func ExampleWorkflow_branches() {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer m.Close()
	announcement := task.Define[[]string, int]("announce", func(t *client.Task) { t.Queue = "mail" })
	send := func(context.Context, Mail) (Sent, error) { return Sent{}, nil }
	m.Work(worker.Config{
		Queues:   []worker.Queue{{Name: "mail"}},
		Handlers: task.Handlers(task.Workflow(announcement, announce), task.Handle(SendMail, send)),
	})
	fmt.Println(announcement.Run(context.Background(), m.Client(), []string{"ada@example.org", "bob@example.org"}))
	// Output: 2 <nil>
}
