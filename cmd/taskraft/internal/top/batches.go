package top

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"charm.land/lipgloss/v2"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// batchesRead is how many of the newest batches are listed.
const batchesRead = 200

// Batch is a batch with its progress.
type Batch struct {
	ID                             uint64
	Name                           string
	Total, Finished, Running, Dead uint64
	Submitted                      time.Time
}

func (l *Snapshot) readBatches(ctx context.Context, c *client.Client) error {
	for b, err := range c.Batches(ctx) {
		if err != nil || len(l.Batches) == batchesRead {
			return err
		}
		l.Batches = append(l.Batches, Batch{
			ID: b.GetId(), Name: show.Clean(b.GetName()), Total: b.GetTotal(), Finished: b.GetSucceeded() + b.GetDead() + b.GetCancelled(),
			Running: b.GetRunning() + b.GetStopping(), Dead: b.GetDead(), Submitted: b.GetSubmitTime().AsTime(),
		})
	}
	return nil
}

var batchOrders = map[string]func(a, b Batch) int{
	"BATCH": func(a, b Batch) int { return cmp.Compare(a.ID, b.ID) },
	"LEFT":  func(a, b Batch) int { return cmp.Compare(a.Total-a.Finished, b.Total-b.Finished) },
	"DEAD":  func(a, b Batch) int { return cmp.Compare(a.Dead, b.Dead) },
}

func (m *Model) sortedBatches() []Batch {
	return sorted(m, m.look.Batches, batchOrders, func(a, b Batch) int { return cmp.Compare(b.ID, a.ID) })
}

// progress is a bar with a percentage, which is 100 only when every task has finished.
func (b Batch) progress() string {
	percent := 100
	if b.Finished < b.Total {
		percent = int(100 * b.Finished / b.Total)
	}
	return fmt.Sprintf("%s%s %3d %%", strings.Repeat("█", percent/10), strings.Repeat("░", 10-percent/10), percent)
}

func batchColumns(now time.Time) []column[Batch] {
	return []column[Batch]{
		{head: "BATCH", right: true, cell: func(b Batch) string { return strconv.FormatUint(b.ID, 10) }},
		{head: "NAME", flex: true, cell: func(b Batch) string { return b.Name }},
		{head: "PROGRESS", cell: Batch.progress, style: func(b Batch) lipgloss.Style { return when(b.Finished < b.Total, accent) }},
		{head: "TASKS", right: true, drop: 1, cell: func(b Batch) string { return count(b.Total) }},
		{head: "LEFT", right: true, cell: func(b Batch) string { return nonzero(b.Total - b.Finished) }},
		{head: "RUNNING", right: true, drop: 2, cell: func(b Batch) string { return nonzero(b.Running) }},
		{head: "DEAD", right: true, cell: func(b Batch) string { return nonzero(b.Dead) }, style: func(b Batch) lipgloss.Style { return when(b.Dead > 0, bad) }},
		{head: "AGE", right: true, drop: 3, cell: func(b Batch) string { return span(now.Sub(b.Submitted).Truncate(time.Second)) }},
	}
}
