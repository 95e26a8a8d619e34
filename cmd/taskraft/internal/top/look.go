package top

import "time"

// Snapshot is what one refresh saw.
type Snapshot struct {
	At      time.Time
	Cluster string // id
	Stale   bool   // no leader has confirmed that the lists are fresh
	Masters []Master
	Queues  []Queue
	Workers []Worker
	Tasks   []Task        // that run, longest first; only when asked for
	More    bool          // there are more tasks than these
	Life    *TaskTimeline // of the task that was asked for; nil: none was

	Failures []Failure // only when asked for
	Batches  []Batch   // the newest; only when asked for

	// Why the caller's token does not show these lists; "": it does.
	NoQueues, NoWorkers, NoTasks, NoFailures, NoBatches string
}

// Master is one master, or why it does not answer.
type Master struct {
	Address, Name, Role  string
	Leads                bool // and serves
	Term, Applied, Lag   uint64
	FsyncP50, FsyncP99   time.Duration
	Commits, CommitNanos uint64 // entries proposed by it, and how long they took in all
	Records              uint64
	Started              time.Time
	Version              string
	Alarms               []string
	Fault                string // why it does not answer
}

// Queue is one queue with its counters.
type Queue struct {
	Name                                     string
	Held                                     string // why nothing starts
	Scheduled, Ready, Running, Dead, Records uint64
	Submitted, Ended                         uint64    // ever; a manual retry takes one back
	Oldest                                   time.Time // ready since; zero: none is

	In, Done float64 // each second, by history
}

// Worker is one worker with a session.
type Worker struct {
	ID, State, Mode, Queues, Host, Version string
	Slots, Held                            uint64
	Completed, Failed                      uint64
	Silent                                 time.Duration

	Rate float64 // completed each second, by history
}

// Task is one that runs.
type Task struct {
	ID                         uint64
	State, Queue, Kind, Worker string
	Attempt                    uint32
	Started, Deadline          time.Time
	Progress                   string
}

// leader returns the master that leads and serves, nil if none does.
func (snap *Snapshot) leader() *Master {
	for i := range snap.Masters {
		if snap.Masters[i].Leads {
			return &snap.Masters[i]
		}
	}
	return nil
}

// totals are a Look's totals.
type totals struct {
	scheduled, ready, running, dead uint64
	slots, held                     uint64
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
	}
	return t
}

// oldestReadyAge is how long the oldest ready task has waited.
func (q *Queue) oldestReadyAge(now time.Time) time.Duration {
	if q.Oldest.IsZero() {
		return 0
	}
	return max(now.Sub(q.Oldest), 0)
}
