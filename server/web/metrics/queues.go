package metrics

import (
	"context"
	"strings"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// perQueueMetrics lists the metrics that have one series for each queue.
var perQueueMetrics = []struct {
	name, help string
	counter    bool
	value      func(q *fsm.Queue, now int64) float64
}{
	{"queue_submitted_total", "Tasks submitted to the queue (table).", true, func(q *fsm.Queue, _ int64) float64 { return float64(q.SubmittedTotal) }},
	{"queue_trimmed_total", "Finished task records removed by retention (table).", true, func(q *fsm.Queue, _ int64) float64 { return float64(q.TrimmedTotal) }},
	{"queue_paused", "1 while the queue is paused (table).", false, func(q *fsm.Queue, _ int64) float64 { return boolToFloat(q.Paused) }},
	{"queue_held", "1 while a pause, handler's hold, concurrency limit, rate limit or lack of room prevents all of the queue's tasks from starting (table).", false, func(q *fsm.Queue, _ int64) float64 { return boolToFloat(q.HeldBy != fsm.NotHeld) }},
	{"queue_handler_hold_seconds", "While a handler holds the queue or one of its keys: for how long handlers have held it, apart from breaks of less than a minute. Otherwise 0 (table).", false, func(q *fsm.Queue, now int64) float64 {
		return secondsSince(q.Hold.Since, now)
	}},
	{"queue_wanted", "Worker slots that the queue could use now: running tasks, plus ready tasks that its limits allow to start. Use it for autoscaling (table).", false, func(q *fsm.Queue, _ int64) float64 { return float64(q.Wanted) }},
	{"queue_dead_keys", "Concurrency keys of a strictly ordered queue that a DEAD task blocks until it is retried or deleted (table).", false, func(q *fsm.Queue, _ int64) float64 { return float64(q.DeadKeys) }},
	{"queue_request_ids", "Stored request ids (idempotency keys) that follow the queue's idempotency window (table).", false, func(q *fsm.Queue, _ int64) float64 { return float64(q.RequestIDs) }},
	{"queue_oldest_ready_seconds", "Age of the oldest task that is ready to start (table).", false, func(q *fsm.Queue, now int64) float64 {
		return secondsSince(q.OldestReadyAt, now)
	}},
}

// secondsSince returns the time from at to now, or 0 if at is 0.
func secondsSince(at, now int64) float64 {
	if at == 0 {
		return 0
	}
	return float64(max(now-at, 0)) / 1e9
}

// collectQueues collects the per-queue metrics. Up to fsm.MaxNamedQueues queues get series of their
// own, and all others share one combined series.
//
// When queues are created or deleted, no counter may decrease, or jump because a queue's count has
// moved to another series. The replicated state therefore records which queues have their own
// series, and keeps the totals of the combined one.
func (c *collector) collectQueues(s metricSink, now int64) {
	other := &fsm.Queue{Name: leader.OverflowName}
	_, _ = c.node.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		other.SubmittedTotal, other.TrimmedTotal = m.UnnamedTotals()
	})
	hasOther := other.SubmittedTotal > 0
	cluster.EachQueue(c.node, func(q *fsm.Queue) {
		if q.Named {
			s.emitQueueMetrics(q, now)
			return
		}
		hasOther = true
		addQueueGauges(other, q)
	})
	if hasOther {
		s.emitQueueMetrics(other, now)
	}
}

func (s metricSink) emitQueueMetrics(q *fsm.Queue, now int64) {
	for state := fsm.Scheduled; state <= fsm.Cancelled; state++ {
		s.gauge("queue_tasks", "Number of tasks in each state: the queue depth (table).", float64(q.Counts[state]), "queue", q.Name, "state", strings.ToLower(state.String()))
	}
	for reason := fsm.ForDelay; reason <= fsm.ForWorkflow; reason++ {
		s.gauge("queue_scheduled", "Scheduled tasks, by the reason why they wait: delay, retry, snooze, parents or workflow (table).",
			float64(q.ScheduledFor[reason]), "queue", q.Name, "reason", reason.String())
	}
	for _, x := range perQueueMetrics {
		emit := s.gauge
		if x.counter {
			emit = s.counter
		}
		emit(x.name, x.help, x.value(q, now), "queue", q.Name)
	}
	if q.Name == leader.OverflowName {
		return
	}
	s.counter("queue_dead_evicted_total", "Dead letters removed before their retention period ended, because of a limit on their number or size; only for queues that are reported by name (table).",
		float64(q.DeadEvicted), "queue", q.Name)
	for trimReason, n := range q.TrimmedBy {
		s.counter("queue_trimmed_by_total", "Finished task records removed, by cause: age, count, bytes or deleted. Only for queues that are reported by name (table).",
			float64(n), "queue", q.Name, "reason", fsm.TrimReason(trimReason).String())
	}
}

// addQueueGauges adds the gauges of q to total.
func addQueueGauges(total, q *fsm.Queue) {
	for state, n := range q.Counts {
		total.Counts[state] += n
	}
	for reason, n := range q.ScheduledFor {
		total.ScheduledFor[reason] += n
	}
	total.Wanted += q.Wanted
	total.DeadKeys += q.DeadKeys
	total.RequestIDs += q.RequestIDs
	if q.OldestReadyAt != 0 && (total.OldestReadyAt == 0 || q.OldestReadyAt < total.OldestReadyAt) {
		total.OldestReadyAt = q.OldestReadyAt
	}
	if q.Hold.Since != 0 && (total.Hold.Since == 0 || q.Hold.Since < total.Hold.Since) {
		total.Hold = q.Hold
	}
}
