package top

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"charm.land/lipgloss/v2"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// Failure is a group of dead tasks whose errors have the same cause.
type Failure struct {
	Queue, Kind, Title string
	Dead, Example      uint64
	First, Last        time.Time
}

func (snap *Snapshot) readFailures(ctx context.Context, c *client.Client) error {
	for g, err := range c.DeadGroups(ctx, client.DeadFilter{}) {
		if err != nil {
			return err
		}
		snap.Failures = append(snap.Failures, Failure{
			Queue: g.GetQueue(), Kind: show.Clean(g.GetKind()), Title: show.Clean(g.GetError()), Dead: g.GetCount(), Example: g.GetExample(),
			First: g.GetFirstTime().AsTime(), Last: g.GetLastTime().AsTime(),
		})
	}
	return nil
}

var failureOrders = map[string]func(a, b Failure) int{
	"DEAD":  func(a, b Failure) int { return cmp.Compare(a.Dead, b.Dead) },
	"FIRST": func(a, b Failure) int { return a.First.Compare(b.First) },
	"LAST":  func(a, b Failure) int { return a.Last.Compare(b.Last) },
	"QUEUE": func(a, b Failure) int { return -strings.Compare(a.Queue, b.Queue) },
}

func (m *Model) sortedFailures() []Failure {
	return sortRows(m, m.snapshot.Failures, failureOrders, func(a, b Failure) int { return cmp.Compare(a.Example, b.Example) })
}

func failureColumns(now time.Time) []column[Failure] {
	ago := func(t time.Time) string { return formatDuration(max(now.Sub(t).Truncate(time.Second), time.Second)) }
	return []column[Failure]{
		{heading: "DEAD", alignRight: true, cell: func(f Failure) string { return formatCount(f.Dead) }, style: func(Failure) lipgloss.Style { return badStyle }},
		{heading: "FIRST", alignRight: true, cell: func(f Failure) string { return ago(f.First) }},
		{heading: "LAST", alignRight: true, cell: func(f Failure) string { return ago(f.Last) }, style: func(f Failure) lipgloss.Style { return styleIf(now.Sub(f.Last) < time.Minute, warnStyle) }},
		{heading: "QUEUE", flex: true, cell: func(f Failure) string { return f.Queue }},
		{heading: "KIND", flex: true, dropPriority: 2, cell: func(f Failure) string { return f.Kind }},
		{heading: "EXAMPLE", alignRight: true, dropPriority: 1, cell: func(f Failure) string { return strconv.FormatUint(f.Example, 10) }},
		{heading: "ERROR", flex: true, cell: func(f Failure) string { return f.Title }},
	}
}
