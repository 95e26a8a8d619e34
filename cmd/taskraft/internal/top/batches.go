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

// maxBatches is how many of the newest batches are listed.
const maxBatches = 200

// Batch is a batch with its progress.
type Batch struct {
	ID                             uint64
	Name                           string
	Total, Finished, Running, Dead uint64
	Submitted                      time.Time
}

func (snap *Snapshot) readBatches(ctx context.Context, c *client.Client) error {
	for b, err := range c.Batches(ctx) {
		if err != nil || len(snap.Batches) == maxBatches {
			snap.MoreBatches = err == nil
			return err
		}
		snap.Batches = append(snap.Batches, Batch{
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
	return sortRows(m, m.snapshot.Batches, batchOrders, func(a, b Batch) int { return cmp.Compare(b.ID, a.ID) })
}

// progressBar draws a bar with a percentage, which reaches 100 only when every task has finished.
func (b Batch) progressBar() string {
	percent := 100
	if b.Finished < b.Total {
		percent = int(100 * b.Finished / b.Total)
	}
	return fmt.Sprintf("%s%s %3d %%", strings.Repeat("█", percent/10), strings.Repeat("░", 10-percent/10), percent)
}

func batchColumns(now time.Time) []column[Batch] {
	return []column[Batch]{
		{heading: "BATCH", alignRight: true, cell: func(b Batch) string { return strconv.FormatUint(b.ID, 10) }},
		{heading: "NAME", flex: true, cell: func(b Batch) string { return b.Name }},
		{heading: "PROGRESS", cell: Batch.progressBar, style: func(b Batch) lipgloss.Style { return styleIf(b.Finished < b.Total, accentStyle) }},
		{heading: "TASKS", alignRight: true, dropPriority: 1, cell: func(b Batch) string { return formatCount(b.Total) }},
		{heading: "LEFT", alignRight: true, cell: func(b Batch) string { return formatCountOrDot(b.Total - b.Finished) }},
		{heading: "RUNNING", alignRight: true, dropPriority: 2, cell: func(b Batch) string { return formatCountOrDot(b.Running) }},
		{heading: "DEAD", alignRight: true, cell: func(b Batch) string { return formatCountOrDot(b.Dead) }, style: func(b Batch) lipgloss.Style { return styleIf(b.Dead > 0, badStyle) }},
		{heading: "AGE", alignRight: true, dropPriority: 3, cell: func(b Batch) string { return formatDuration(now.Sub(b.Submitted).Truncate(time.Second)) }},
	}
}
