package top

import "time"

// Snapshot is the state of the cluster as read by one refresh.
type Snapshot struct {
	At      time.Time
	Cluster string // the cluster's id
	Stale   bool   // no leader has confirmed that the lists are up to date
	Masters []Master
	Queues  []Queue
	Workers []Worker
	Tasks   []Task        // running and stopping tasks; read only on request
	More    bool          // there are more such tasks than were read
	Life    *TaskTimeline // the timeline of the requested task; nil if none was requested

	Failures    []Failure // read only on request
	Batches     []Batch   // the newest batches; read only on request
	MoreBatches bool      // there are more batches than were read

	// Each of these fields holds the reason why the caller's token may not see the list, or "" if
	// it may.
	NoQueues, NoWorkers, NoTasks, NoFailures, NoBatches string
}

// Master is the status of one master, or the reason why it does not respond.
type Master struct {
	Address, Name, Role string
	Leads               bool // the master is the leader, and is serving
	Term, Applied, Lag  uint64
	FsyncP50, FsyncP99  time.Duration
	// the number of log entries that the master has proposed, and their total commit latency
	Commits, CommitNanos uint64
	Records              uint64
	Started              time.Time
	Version              string
	Alarms               []string
	Fault                string // why it does not respond; "" if it does
}

// Queue is one queue with its counters.
type Queue struct {
	Name                                     string
	Held                                     string // why no task starts
	Scheduled, Ready, Running, Dead, Records uint64
	Submitted, Ended                         uint64    // cumulative; a manual retry decrements Ended
	Oldest                                   time.Time // when the oldest ready task became ready; zero if there is none

	In, Done float64 // tasks submitted and finished per second since the previous Snapshot
}

// Worker is one worker with a session.
type Worker struct {
	ID, State, Mode, Queues, Host, Version string
	Slots, Held, Stuck                     uint64
	StuckTasks                             string // the tasks that occupy the stuck slots
	Completed, Failed                      uint64
	Silent                                 time.Duration

	Rate float64 // tasks completed per second since the previous Snapshot
}

// Task is a running or stopping task.
type Task struct {
	ID                         uint64
	State, Queue, Kind, Worker string
	Attempt                    uint32
	Started, Deadline          time.Time
	Progress                   string
}

// leader returns the serving leader, or nil if there is none.
func (snap *Snapshot) leader() *Master {
	for i := range snap.Masters {
		if snap.Masters[i].Leads {
			return &snap.Masters[i]
		}
	}
	return nil
}

// totals holds the sums over a Snapshot's queues and workers.
type totals struct {
	scheduled, ready, running, dead uint64
	slots, held, stuck              uint64
	oldest                          time.Duration
}

func (snap *Snapshot) totals() (t totals) {
	for i := range snap.Queues {
		q := &snap.Queues[i]
		t.scheduled += q.Scheduled
		t.ready += q.Ready
		t.running += q.Running
		t.dead += q.Dead
		t.oldest = max(t.oldest, q.oldestReadyAge(snap.At))
	}
	for i := range snap.Workers {
		t.slots += snap.Workers[i].Slots
		t.held += snap.Workers[i].Held
		t.stuck += snap.Workers[i].Stuck
	}
	return t
}

// oldestReadyAge returns how long the oldest ready task has waited.
func (q *Queue) oldestReadyAge(now time.Time) time.Duration {
	if q.Oldest.IsZero() {
		return 0
	}
	return max(now.Sub(q.Oldest), 0)
}
