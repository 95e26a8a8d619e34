package main

import (
	"context"
	"encoding/csv"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

const queue = "imports"

// List is a price list that a shop has uploaded. Each line holds an article and its price in cents.
type List struct{ Shop, Lines string }

// Imported is the result of importing a list: its number of articles, and its highest price.
type Imported struct{ Articles, Dearest int }

// ImportList defines the task that imports one list.
var ImportList = task.Define[List, Imported]("import-list", func(t *client.Task) { t.Queue = queue })

// configureQueue sets up the queue. If share is true, the shops take turns, however many lists one
// of them has uploaded.
func configureQueue(ctx context.Context, c *client.Client, share bool) error {
	_, err := c.UpdateQueue(ctx, queue, client.QueueSettings{Share: share, NoShare: !share, MaxRunningPerKey: 100})
	return err
}

// upload submits one batch with the given number of lists for each shop in the range [from, to).
func upload(ctx context.Context, c *client.Client, from, to, lists int) (client.BatchReceipt, error) {
	batch := client.Batch{Name: "imports"}
	for n := range (to - from) * lists {
		name := shopName(from + n/lists)
		t, err := ImportList.Task(List{name, fakePriceList(n)}, func(t *client.Task) { t.ConcurrencyKey = name })
		if err != nil {
			return client.BatchReceipt{}, err
		}
		batch.Tasks = append(batch.Tasks, t)
	}
	return c.SubmitBatch(ctx, batch)
}

func shopName(n int) string { return fmt.Sprintf("shop-%d", n) }

// fakePriceList generates a price list.
func fakePriceList(seed int) string {
	var b strings.Builder
	for i := range 20 {
		fmt.Fprintf(&b, "article-%d,%d\n", i, 100+(seed+7*i)%900)
	}
	return b.String()
}

type importer struct{ delay time.Duration }

// importList is the handler that parses a list. A parse error is permanent, so the task becomes
// DEAD without a retry, which could not help.
func (i importer) importList(ctx context.Context, list List) (Imported, error) {
	select {
	case <-time.After(i.delay):
	case <-ctx.Done():
		return Imported{}, context.Cause(ctx)
	}
	lines, err := csv.NewReader(strings.NewReader(list.Lines)).ReadAll()
	if err != nil {
		return Imported{}, worker.Permanent(fmt.Errorf("read a list of %s: %w", list.Shop, err))
	}
	result := Imported{Articles: len(lines)}
	for n, line := range lines {
		price, err := strconv.Atoi(line[len(line)-1])
		if err != nil {
			return Imported{}, worker.Permanent(fmt.Errorf("read line %d of a list of %s: %w", n+1, list.Shop, err))
		}
		result.Dearest = max(result.Dearest, price)
	}
	return result, nil
}
