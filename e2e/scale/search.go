package main

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
)

const (
	// searchesPerKind is how many different values each kind of search looks for.
	searchesPerKind = 5
	// searchPageSize is the default page size of `taskraft task list`.
	searchPageSize = 100
)

// measureSearch measures lists of tasks by label. No value is searched twice, so a result cache
// cannot help.
func (t *trial) measureSearch(ctx context.Context, c *localcluster.Cluster) error {
	if !t.shape.HasLabels() {
		return nil
	}
	reader, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer reader.Close()
	if _, err := reader.Queues(ctx); err != nil { // connect before measuring
		return err
	}
	for _, s := range []struct {
		what, label string
		value       func(i int) int
		matches     int // expected number of matches; -1 accepts any
	}{
		{"a label of one task", shape.OrderLabel, func(i int) int { return 1 + i*(t.queued-1)/(searchesPerKind-1) }, 1},
		{"a label of no task", shape.OrderLabel, func(i int) int { return t.queued + 1 + i }, 0},
		{"a label of 1 task in 1,000, first 100", shape.TenantLabel, func(i int) int { return i }, -1},
	} {
		var elapsed []float64
		for i := range searchesPerKind {
			startTime := time.Now()
			found, err := countFirstMatches(ctx, reader, s.label, strconv.Itoa(s.value(i)))
			if err != nil {
				return err
			}
			if s.matches >= 0 && found != s.matches {
				return fmt.Errorf("a list by %s=%d has %d tasks, want %d", s.label, s.value(i), found, s.matches)
			}
			elapsed = append(elapsed, millis(time.Since(startTime)))
		}
		t.record(metric{name: t.backlogMetricName("slowest list by " + s.what), unit: "ms", want: t.targetAt(tenMillion, atMost(200))}, slices.Max(elapsed))
	}
	return nil
}

// countFirstMatches follows the page tokens until it has searchPageSize tasks or the list ends,
// because a master can return a short page to bound its work. It returns the number of tasks.
func countFirstMatches(ctx context.Context, c *client.Client, label, value string) (found int, err error) {
	filter := client.TaskFilter{Labels: map[string]string{label: value}}.String()
	for token := ""; found < searchPageSize; {
		page, next, err := c.ListPage(ctx, filter, searchPageSize, token, client.WithLinearizable())
		if err != nil {
			return 0, err
		}
		for _, task := range page {
			if task.GetSpec().GetLabels()[label] != value {
				return 0, fmt.Errorf("a list by %s has task %d with the labels %v", filter, task.GetId(), task.GetSpec().GetLabels())
			}
		}
		found += len(page)
		token = next
		if token == "" {
			break
		}
	}
	return found, nil
}
