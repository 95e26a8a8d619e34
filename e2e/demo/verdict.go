package main

import (
	"fmt"
	"time"
)

// verdict summarizes the outcome of the demo. It is printed as the last line.
type verdict struct {
	submitted   int // acknowledged submits
	completed   int // distinct tasks with a completion in a worker's journal
	wrong       int // results that differ from the expected output
	lost        int // acknowledged, but in no journal
	duplicates  int // tasks whose completion was recorded more than once
	leaderKills int
	gap         time.Duration // longest time between two completions
}

// passed reports whether every task was completed once with the right result, and the leader was
// killed once.
func (v verdict) passed() bool {
	return v == verdict{submitted: taskCount, completed: taskCount, leaderKills: 1, gap: v.gap}
}

func (v verdict) String() string {
	return fmt.Sprintf("demo: submitted=%d completed=%d wrong=%d lost=%d duplicate_completions=%d leader_kills=%d gap_ms=%d",
		v.submitted, v.completed, v.wrong, v.lost, v.duplicates, v.leaderKills, v.gap.Milliseconds())
}
