package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

var catalogue = []string{"tea", "cake", "milk"}

// Cart defines the workflow of one cart. This definition, and the requests and values below, are
// shared by the pages and the workflow.
var Cart = task.Define[struct{}, string]("cart", func(t *client.Task) { t.Queue = "shop" })

const (
	Add      = task.Request[string, int]("add")           // answers with the number of items
	Checkout = task.Request[struct{}, string]("checkout") // answers with the receipt
	Items    = task.Value[[]string]("items")
	Status   = task.Value[string]("status")
)

// cartTimeout is how long a cart waits for its customer before it is abandoned.
const cartTimeout = 24 * time.Hour

func runCart(ctx context.Context, _ struct{}) (string, error) {
	var items []string
	for {
		add, checkout := Add.Next(ctx, cartTimeout), Checkout.Next(ctx, 0)
		winner, err := worker.Select(ctx, add, checkout)
		if err != nil {
			return "", err
		}
		if winner == 0 {
			items, err = addItem(ctx, add, items)
		} else if len(items) > 0 {
			return completeOrder(ctx, checkout, items)
		} else {
			err = rejectCheckout(ctx, checkout)
		}
		if errors.Is(err, worker.ErrNotInTime) {
			return "abandoned", nil
		}
		if err != nil {
			return "", err
		}
	}
}

func addItem(ctx context.Context, add *worker.Future[worker.Request[string, int]], items []string) ([]string, error) {
	request, err := add.Get(ctx)
	if err != nil {
		return nil, err
	}
	// The verdict is recorded, so a deployment can change the catalogue while carts are open.
	ok, err := request.Validate(ctx, checkItem)
	if !ok {
		return items, err
	}
	items = append(items, request.Value)
	if err := Items.Publish(ctx, items); err != nil { // publish before answering, so that the customer's next page shows the item
		return nil, err
	}
	return items, request.Answer(ctx, len(items))
}

func checkItem(item string) error {
	if !slices.Contains(catalogue, item) {
		return fmt.Errorf("we do not sell %q", item)
	}
	return nil
}

func rejectCheckout(ctx context.Context, checkout *worker.Future[worker.Request[struct{}, string]]) error {
	request, err := checkout.Get(ctx)
	if err != nil {
		return err
	}
	return request.Reject(ctx, "the cart is empty")
}

// completeOrder answers the checkout as soon as the items are paid, and then delivers them.
func completeOrder(ctx context.Context, checkout *worker.Future[worker.Request[struct{}, string]], items []string) (string, error) {
	request, err := checkout.Get(ctx)
	if err != nil {
		return "", err
	}
	receipt, err := worker.Step(ctx, "charge", func(ctx context.Context) (string, error) {
		return fmt.Sprintf("%d items, payment %s", len(items), worker.StepKey(ctx)), nil
	})
	if err != nil {
		return "", err
	}
	if err := Status.Publish(ctx, "paid"); err != nil {
		return "", err
	}
	if err := request.Answer(ctx, receipt); err != nil {
		return "", err
	}
	for _, status := range []string{"packed", "shipped"} {
		if err := worker.Sleep(ctx, "until "+status, time.Second); err != nil {
			return "", err
		}
		if err := Status.Publish(ctx, status); err != nil {
			return "", err
		}
	}
	return receipt, nil
}
