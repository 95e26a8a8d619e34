package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// A queue may limit the number and the size of its unfinished tasks (docs/guides/rate-limits.md).

// queueLoad is an amount that counts towards a queue's limits.
type queueLoad struct{ tasks, bytes int }

// queueLoads holds the load that the tasks of one command add, by queue.
type queueLoads map[string]queueLoad

func specLoad(s *fsmpb.TaskSpec) queueLoad {
	return queueLoad{1, len(s.GetPayload()) + totalBlobSize(specBlobs(s)...)}
}

// weight returns the bytes that a task counts towards its queue's max_bytes. From feature level 6
// on, they include the result of a failed attempt, until a retry drops that result.
func (m *Machine) weight(t *Task) int {
	if n := len(t.pastAttempts); !t.Terminal() && n > 0 && m.isSinceLevel6(t.pastAttempts[n-1].at) {
		return t.size()
	}
	return t.size() - len(t.Result) - totalBlobSize(t.ResultBlob)
}

// LiveBytes returns the bytes that a queue's unfinished tasks count towards its max_bytes.
func (m *Machine) LiveBytes(queue string) (n int64) {
	for _, t := range m.live {
		if t.Queue == queue && !t.Terminal() {
			n += int64(m.weight(t))
		}
	}
	return n
}

// isSinceLevel6 reports whether a time is after the cluster's upgrade to feature level 6.
func (m *Machine) isSinceLevel6(at int64) bool { return m.level >= 6 && at > m.upgradedAt }

// size returns the bytes of a task's payload, result, blobs, steps and waits. It includes 24 bytes
// for each request id that a restart has retained.
func (t *Task) size() int {
	n := len(t.Payload) + len(t.Result) + totalBlobSize(t.blobs()...) + 24*len(t.received)
	for _, s := range t.steps {
		n += s.size()
	}
	for _, w := range t.waits {
		if w.fence != 0 {
			n += len(w.name) + len(w.group)
		}
	}
	return n
}

func (s step) size() int {
	return len(s.name) + len(s.result) + len(s.contentType) + len(s.blob) + len(s.error) + len(s.sender) + len(s.requestID)
}

// chargeLoad checks that a queue's limits allow an extra load, on top of the load in added that the
// command has caused so far. It adds extra to added, and returns "QUEUE_FULL" or "". For a task
// that replaces another, extra is only the difference in size.
func (m *Machine) chargeLoad(added queueLoads, queue string, extra queueLoad) string {
	q := m.queues[queue]
	if q == nil || (q.settings.MaxTasks == nil && q.settings.MaxBytes == nil) {
		return ""
	}
	total := queueLoad{added[queue].tasks + extra.tasks, added[queue].bytes + extra.bytes}
	added[queue] = total
	for _, t := range m.live {
		if t.Queue != queue || t.Terminal() {
			continue
		}
		total = (queueLoad{total.tasks + 1, total.bytes + m.weight(t)})
		// A broadcast's per-worker task counts neither as a task nor with its payload. Only its
		// steps count.
		if t.Of != 0 {
			total = queueLoad{total.tasks - 1, total.bytes - len(t.Payload)}
		}
	}
	tooMany := q.settings.MaxTasks != nil && total.tasks > int(q.settings.GetMaxTasks()) && extra.tasks > 0
	tooLarge := q.settings.MaxBytes != nil && total.bytes > int(q.settings.GetMaxBytes()) && (extra.tasks > 0 || extra.bytes > 0)
	if tooMany || tooLarge {
		return "QUEUE_FULL"
	}
	return ""
}
