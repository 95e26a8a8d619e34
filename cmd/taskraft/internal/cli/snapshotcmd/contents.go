package snapshotcmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/fsm"
)

// backupContents is the list of queues, schedules and tokens that `snapshot inspect` prints.
type backupContents struct {
	Queues    []backupQueue `json:"queues"`
	Schedules []string      `json:"schedules"`
	Tokens    int           `json:"tokens"`
}

type backupQueue struct {
	Name   string           `json:"name"`
	Paused bool             `json:"paused"`
	Tasks  map[string]int64 `json:"tasks"` // task counts by state
}

func lowercaseStateName(s fsm.State) string { return strings.ToLower(s.String()) }

func listContents(m *fsm.Machine) *backupContents {
	c := &backupContents{Queues: []backupQueue{}, Schedules: []string{}, Tokens: m.Tokens().Len()}
	for q := range m.QueuesAfter("") {
		tasks := make(map[string]int64)
		for s := fsm.Scheduled; s <= fsm.Cancelled; s++ {
			tasks[lowercaseStateName(s)] = q.Counts[s]
		}
		c.Queues = append(c.Queues, backupQueue{q.Name, q.Paused, tasks})
	}
	for s := range m.SchedulesAfter("") {
		c.Schedules = append(c.Schedules, s.Name)
	}
	return c
}

// fields returns pairs for show.Fields. c may be nil.
func (c *backupContents) fields() []string {
	if c == nil {
		return nil
	}
	pairs := []string{"schedules", strings.Join(c.Schedules, ", "), "tokens", phrase.NonZero(uint64(c.Tokens))}
	for _, q := range c.Queues {
		var counts []string
		for s := fsm.Scheduled; s <= fsm.Cancelled; s++ {
			if n := q.Tasks[lowercaseStateName(s)]; n > 0 {
				counts = append(counts, fmt.Sprintf("%d %s", n, lowercaseStateName(s)))
			}
		}
		text := q.Name + ": " + cmp.Or(strings.Join(counts, ", "), "empty")
		if q.Paused {
			text += " (paused)"
		}
		pairs = append(pairs, "queue", text)
	}
	return pairs
}
