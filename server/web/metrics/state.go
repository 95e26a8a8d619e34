package metrics

import (
	"context"
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// collectState collects the metrics of this master's copy of the replicated state.
func (c *collector) collectState(s metricSink) {
	var tasks, sessions, queues, schedules, requests int
	var blobs fsm.BlobUsage
	slots, held, stuck := 0, 0, 0
	now := c.node.EstimateNow()
	// A stale read fails only if the node has stopped, and then there is nothing to collect.
	_, _ = c.node.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		tasks, sessions, queues = m.Counts()
		for x := range m.Sessions() {
			slots += x.Slots
			held += x.Held
		}
		for range m.SchedulesAfter("") {
			schedules++
		}
		requests, blobs = m.RequestIDs(), m.BlobUsage()
		_, _, at := m.Position()
		now = max(now, at)
		stuck = len(m.StuckHandlers(now))
	})
	s.gauge("tasks", "Number of task records, finished and unfinished (table).", float64(tasks))
	s.gauge("blob_bytes", "Room that large values take, including those of finished tasks (table).", float64(blobs.Used))
	s.gauge("blob_limit_bytes", "The limit for large values (table).", float64(blobs.Limit))
	s.counter("blob_uploads_rejected_total", "Uploads of large values that were rejected with BLOBS_FULL (table).", float64(blobs.Rejected))
	s.gauge("queues", "Number of queues (table).", float64(queues))
	s.gauge("sessions", "Number of worker sessions (table).", float64(sessions))
	s.gauge("schedules", "Number of schedules (table).", float64(schedules))
	s.gauge("request_ids", "Number of stored request ids (idempotency keys) (table).", float64(requests))
	s.gauge("session_slots", "Total slots of all worker sessions (table).", float64(slots))
	s.gauge("session_held", "Number of attempts currently assigned to workers (table).", float64(held))
	s.gauge("session_stuck", "Number of worker slots whose handlers keep running after a timeout or a cancellation (table).", float64(stuck))
	c.collectQueues(s, now)
}

// collectQueueLatencies collects the latencies and outcomes of tasks that this master has recorded
// as the leader.
func (c *collector) collectQueueLatencies(s metricSink) {
	var all []leader.QueueLatencies
	c.node.QueueLatencies(func(w *leader.QueueLatencies) {
		x := *w
		x.Ended = make(map[string]*[fsm.Cancelled + 1]uint64, len(w.Ended))
		for kind, states := range w.Ended {
			n := *states
			x.Ended[kind] = &n
		}
		x.Kinds = make(map[string]*leader.KindLatencies, len(w.Kinds))
		for kind, k := range w.Kinds {
			x.Kinds[kind] = new(*k)
		}
		all = append(all, x)
	})
	for i := range all {
		w := &all[i]
		s.histogram("task_wait_seconds", "Queue latency: time from an attempt becoming eligible to its start (leader).", w.Wait, "queue", w.Queue)
		s.histogram("task_run_seconds", "Duration of finished attempts (leader).", w.Run, "queue", w.Queue)
		s.histogram("task_total_seconds", "Time from submitting a task to its finishing (leader).", w.Total, "queue", w.Queue)
		const failuresHelp = "Failed or timed-out attempts, and failed tries of workflow steps. A try that makes its task DEAD counts only as a step (leader)."
		s.counter("failures_total", failuresHelp, float64(w.FailedAttempts), "queue", w.Queue, "of", "attempt")
		s.counter("failures_total", failuresHelp, float64(w.FailedTries), "queue", w.Queue, "of", "step")
		for kind, k := range w.Kinds {
			s.histogram("kind_run_seconds", "Duration of finished attempts, by kind. The rate of its sum is the number of slots that the kind occupies (leader).", k.Run, "queue", w.Queue, "kind", kind)
			s.histogram("kind_wait_seconds", "Time that attempts waited for a worker, by kind (leader).", k.Wait, "queue", w.Queue, "kind", kind)
			s.counter("kind_failures_total", "Failed or timed-out attempts, and failed tries of workflow steps, by kind (leader).", float64(k.Failures), "queue", w.Queue, "kind", kind)
		}
		for kind, states := range w.Ended {
			for _, state := range []fsm.State{fsm.Succeeded, fsm.Dead, fsm.Cancelled} {
				s.counter("tasks_ended_total", "Finished tasks, by kind and final state (leader).", float64(states[state]),
					"queue", w.Queue, "kind", kind, "state", strings.ToLower(state.String()))
			}
		}
	}
}
