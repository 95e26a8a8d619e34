package metrics

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// Family describes one metric.
type Family struct {
	Name, Type, Help string
	Labels           []string
}

// Families lists every Taskraft metric by name, for the reference page. It runs the real collector
// on a fake node that produces every metric.
func Families() ([]Family, error) {
	reg := prometheus.NewRegistry()
	reg.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		(&collector{fakeNode{}}).Collect(out)
		metricSink{out}.emitQueueMetrics(&fsm.Queue{Name: "sample"}, 0)
	}))
	gathered, err := reg.Gather()
	if err != nil {
		return nil, fmt.Errorf("gather metrics: %w", err)
	}
	families := make([]Family, len(gathered))
	for i, g := range gathered {
		families[i] = Family{Name: g.GetName(), Type: strings.ToLower(g.GetType().String()), Help: g.GetHelp()}
		for _, label := range g.GetMetric()[0].GetLabel() {
			families[i].Labels = append(families[i].Labels, label.GetName())
		}
	}
	return families, nil
}

// fakeNode is a Node that makes the collector emit its metrics without a cluster. It poses as the
// leader of a cluster with one member and one queue.
type fakeNode struct{}

func (fakeNode) Status() cluster.Status {
	counters := make(map[string]uint64)
	for name := range counterHelp {
		counters[name] = 0
	}
	return cluster.Status{Serving: true, Counters: counters}
}

func (fakeNode) Read(context.Context, leader.ReadOptions, func(*fsm.Machine)) (leader.Position, error) {
	return leader.Position{}, nil
}

func (fakeNode) QueueLatencies(visit func(*leader.QueueLatencies)) {
	visit(&leader.QueueLatencies{
		Queue: "sample",
		Ended: map[string]*[fsm.Cancelled + 1]uint64{"sample": {}},
		Kinds: map[string]*leader.KindLatencies{"sample": {}},
	})
}

func (fakeNode) Position() leader.Position                { return leader.Position{} }
func (fakeNode) Members(context.Context) []cluster.Member { return make([]cluster.Member, 1) }
func (fakeNode) CommitLatencies() leader.Histogram        { return leader.Histogram{} }
func (fakeNode) StateAge() time.Duration                  { return 0 }
func (fakeNode) EstimateNow() int64                       { return 0 }
func (fakeNode) EventStats() cluster.EventStats           { return cluster.EventStats{} }
