package workercmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/explain/kindtext"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// maxNamedLimits is the most kinds or queues that one setting can limit.
const maxNamedLimits = 1000

// announcedLimits holds the settings for the limits that a worker announces to the masters.
type announcedLimits struct {
	maxRunningByKind, slotsByQueue map[string]int
	rateByKind                     map[string]client.RateLimit
	burstByKind                    map[string]uint32
}

func (l *announcedLimits) rows() settings.Table {
	count := func(p *int) settings.Value { return settings.Int(p, 1, 1_000_000, nil) }
	slots := func(p *int) settings.Value { return settings.Int(p, 1, 4096, nil) }
	burst := func(p *uint32) settings.Value { return settings.Int(p, 1, 1_000_000, nil) }
	return settings.Table{
		workerSetting("queue_slots", settings.Row{
			Flag: "queue-slots", Arg: "QUEUE=N", List: true, Value: settings.PairsOf(&l.slotsByQueue, maxNamedLimits, slots),
			Doc: "most slots of this worker that a queue's tasks may occupy; may be repeated", Example: "video=2",
		}),
		workerSetting("max_running", settings.Row{
			Flag: "max-running", Arg: "KIND=N", List: true, Value: settings.PairsOf(&l.maxRunningByKind, maxNamedLimits, count),
			Doc: "concurrency limit of a kind, across all workers; may be repeated", Example: "sync=3",
		}),
		workerSetting("rate", settings.Row{
			Flag: "rate", Arg: "KIND=N/PERIOD", List: true, Value: settings.PairsOf(&l.rateByKind, maxNamedLimits, app.RateValue),
			Doc: "rate limit of a kind, across all workers; may be repeated", Example: "sync=10/s",
		}),
		workerSetting("burst", settings.Row{
			Flag: "burst", Arg: "KIND=N", List: true, Value: settings.PairsOf(&l.burstByKind, maxNamedLimits, burst),
			Doc: "with --rate: number of a kind's attempts that can start together (default 1)", Example: "sync=5",
		}),
	}
}

// check rejects the limits that could have no effect on a worker with these queues.
func (l *announcedLimits) check(queues []worker.Queue) (problems []settings.Problem) {
	for _, name := range slices.Sorted(maps.Keys(l.slotsByQueue)) {
		if !slices.ContainsFunc(queues, func(q worker.Queue) bool { return q.Name == name }) {
			problems = append(problems, settings.Problem{
				Where: "--queue-slots", Problem: "names a queue that this worker does not serve", Got: fmt.Sprintf("%q", name), Do: "add it with --queue",
			})
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(l.burstByKind)) {
		if l.rateByKind[kind].Tokens == 0 {
			problems = append(problems, settings.Problem{Where: "--burst", Problem: "names a kind without a rate", Got: fmt.Sprintf("%q", kind), Do: "add --rate"})
		}
	}
	return problems
}

// apply adds the limits to a configuration that has its queues.
func (l *announcedLimits) apply(cfg *worker.Config) {
	cfg.Limits = make(map[string]worker.Limit)
	for kind, n := range l.maxRunningByKind {
		cfg.Limits[kind] = worker.Limit{MaxRunning: n}
	}
	for kind, rate := range l.rateByKind {
		rate.Burst = l.burstByKind[kind]
		cfg.Limits[kind] = worker.Limit{MaxRunning: l.maxRunningByKind[kind], Rate: rate}
	}
	for i := range cfg.Queues {
		cfg.Queues[i].Slots = l.slotsByQueue[cfg.Queues[i].Name]
	}
}

// describeLimits describes the limits that a worker has announced.
func describeLimits(w *taskraftv1.Worker) string {
	return strings.Join(kindtext.WorkerLimits(w), "; ")
}
