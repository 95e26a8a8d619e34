package sdk

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
)

// Comparison lists the systems of one language and the scenarios that are measured on them. Paths
// are relative to the repository's root.
type Comparison struct {
	Name      string
	Warmup    time.Duration // the default warmup, if more than a second is needed
	Isolated  bool          // the comparison must run in a network namespace with only loopback
	command   []string      // the measuring script
	env       []string
	pinsFile  string // the file that pins the peer's package versions
	systems   []system
	scenarios []scenario
}

// system is a client library with its servers. The first system of a Comparison is Taskraft.
type system struct {
	title  string
	module string // the module that the script loads
	start  func(ctx context.Context, dir, taskraft string) (peer.Servers, error)
}

// scenario is one measurement, which becomes one row of the table.
type scenario struct {
	name, title  string // name is the script's argument
	isLatency    bool   // the value is in milliseconds; otherwise it is a rate per second
	peerScenario string // the peers' scenario to compare with, if only Taskraft runs this one
}

var taskraftSystem = system{"Taskraft, 3 masters", "taskraft", peer.StartMasters}

func onRedis(title, module, appendfsync string) system {
	return system{title + ", appendfsync " + appendfsync, module, func(ctx context.Context, dir, _ string) (peer.Servers, error) {
		return peer.StartRedis(ctx, dir, appendfsync)
	}}
}

func onOwnServers(title, module string, start func(ctx context.Context, dir string) (peer.Servers, error)) system {
	return system{title, module, func(ctx context.Context, dir, _ string) (peer.Servers, error) { return start(ctx, dir) }}
}

// All returns the comparisons. Scenarios that leave many tasks behind come last.
func All() []Comparison {
	return []Comparison{
		{
			Name: "python", command: []string{".tools/celery/bin/python", "bench/sdk/python/measure.py"},
			env:      []string{"PYTHONPATH=sdk/python", "PYTHONPYCACHEPREFIX=.tools/pycache", "C_FORCE_ROOT=1"},
			pinsFile: "tools/celery/requirements.txt",
			systems:  []system{taskraftSystem, onRedis("Celery", "celery", "everysec")},
			scenarios: []scenario{
				{name: "round-trip", title: "submit to result, p50", isLatency: true},
				{name: "submit", title: "one blocking submit, p50", isLatency: true},
				{name: "worker", title: "one worker, def handler"},
				{name: "async-worker", title: "one worker, async def handler", peerScenario: "worker"},
				{name: "submitters", title: "submits, 64 concurrent callers"},
			},
		},
		{
			Name: "typescript", command: []string{"node", "bench/sdk/typescript/measure.mjs"},
			pinsFile: ".tools/bullmq/pins",
			systems:  []system{taskraftSystem, onRedis("BullMQ", "bullmq", "always"), onRedis("BullMQ", "bullmq", "everysec")},
			scenarios: []scenario{
				{name: "round-trip", title: "submit to result, p50", isLatency: true},
				{name: "worker", title: "one worker with 32 slots"},
				{name: "submitters", title: "submits, 64 concurrent callers"},
			},
		},
		{
			Name: "workflows", Warmup: 3 * time.Second, Isolated: true,
			command:  []string{"node", "bench/sdk/typescript/measure.mjs"},
			env:      []string{"NODE_ENV=production", "RESTATE_LOGGING=WARN"},
			pinsFile: ".tools/workflows/pins",
			systems: []system{
				taskraftSystem, onOwnServers("Restate, 3 nodes", "restate", peer.StartRestate), onOwnServers("DBOS, 1 PostgreSQL", "dbos", peer.StartPostgres),
			},
			scenarios: []scenario{
				{name: "workflow", title: "three steps, one caller, p50", isLatency: true},
				{name: "workflows", title: "three steps, best concurrency"},
			},
		},
	}
}
