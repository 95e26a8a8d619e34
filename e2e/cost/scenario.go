package main

import "github.com/taskraft/taskraft/lab/shape"

// scenario is a load, with the masters' settings for it.
type scenario struct {
	name   string
	shape  shape.Shape
	queues int
	retain uint64 // finished tasks to retain over all queues; 0 selects the default

	warmupTasks, countedTasks int
	// pauseFactor is the pause after each counted step, as a multiple of the step's duration. The
	// archive may spend a twentieth of the elapsed time on compression, and the pause lets it
	// compress every block.
	pauseFactor int

	flags, env []string
	mustGrow   []string // counts that must grow, or the scenario would miss their cost
}

var scenarios = []scenario{deterministicScenario(shape.Bare), deterministicScenario(shape.Ordinary), steadyScenario}

// deterministicScenario excludes the costs that depend on timing: garbage collection, which empties
// pools, and the spinning of idle threads. Its log stays too short for a snapshot.
func deterministicScenario(s shape.Shape) scenario {
	return scenario{
		name: string(s), shape: s, queues: 1,
		warmupTasks:  110_000, // a queue retains 100,000 finished tasks
		countedTasks: 50_000, pauseFactor: 3,
		flags:    []string{"--snapshot-bytes", "4GiB"},
		env:      []string{"GOGC=off", "GOMEMLIMIT=off", "GOMAXPROCS=1"},
		mustGrow: []string{archived},
	}
}

// steadyScenario models a long-running cluster, with a tenth of the default limits. Finished tasks
// are spilled to disk and read back for the archive, and masters take snapshots and collect
// garbage.
var steadyScenario = scenario{
	name: "steady", shape: shape.Ordinary, queues: 50, retain: 100_000,
	warmupTasks: 150_000, countedTasks: 500_000, pauseFactor: 1,
	flags:    []string{"--snapshot-bytes", "25MiB", "--payload-memory", "3MiB"},
	env:      []string{"GOGC=100", "GOMEMLIMIT=off", "GOMAXPROCS=1"},
	mustGrow: []string{archived, snapshots, collections},
}
