package timeseries

import (
	"cmp"
	"slices"
)

// Step is what a master has observed of its state during one interval of time.
type Step struct {
	// At is the start of the step, in Unix seconds.
	At int64
	// Watched is the duration that the step's data covers, in milliseconds. If a sample was taken
	// late, it covers all the time since the previous sample, so Watched can exceed the step's
	// length.
	Watched uint64

	Submitted, Succeeded, Dead, Cancelled uint64

	// Busy is the total run time of tasks, in milliseconds. Divided by the field Watched, it is the
	// mean number of running tasks.
	Busy   uint64
	Oldest uint64 // the longest wait of a ready task, in ms

	Term   uint64 // the Raft term at the end of the step
	Leader string // "" if no leader was known

	Queues []Queue // the busiest first
	Kinds  []Kind  // the busiest first
}

// Queue has the statistics of one queue during one time step.
type Queue struct {
	Name  string
	Ended uint64 // the number of finished tasks
	Busy  uint64 // the total run time of the queue's tasks, in ms

	// Attempts is nil if no attempt has finished, or if the statistics were dropped to fit the time
	// step into its 4 KiB of storage.
	Attempts *Attempts
}

// Attempts describes the attempts of a queue that succeeded, failed or timed out.
type Attempts struct {
	Failed      uint64 // includes timeouts, and the failed tries of workflow steps
	Runs, Waits Histogram
}

// Count returns the denominator of the failure rate, which is normally the number of attempts. It
// is never less than Failed, which can be higher because workflow steps can fail several times
// within one attempt.
func (a *Attempts) Count() uint64 { return max(a.Runs.Count(), a.Failed) }

// Add adds the counts of b, which may be nil.
func (a *Attempts) Add(b *Attempts) {
	if b == nil {
		return
	}
	a.Failed += b.Failed
	for i := range a.Runs {
		a.Runs[i] += b.Runs[i]
		a.Waits[i] += b.Waits[i]
	}
}

// Queue returns the statistics of the named queue, or the zero value if the step does not list the
// queue.
func (s *Step) Queue(name string) Queue {
	for _, q := range s.Queues {
		if q.Name == name {
			return q
		}
	}
	return Queue{}
}

// Kind has the run times of the attempts of one task kind.
type Kind struct {
	Name string
	Runs Histogram
}

// Attempts returns the number of attempts.
func (k *Kind) Attempts() uint64 { return k.Runs.Count() }

// Ended returns the number of tasks that finished during the step.
func (s *Step) Ended() uint64 { return s.Succeeded + s.Dead + s.Cancelled }

// activityScore measures how busy a queue was. A finished task counts as much as one second of run time.
func (q *Queue) activityScore() uint64 { return 1000*q.Ended + q.Busy }

// sort orders the queues and kinds with the busiest first, and breaks ties by name.
func (s *Step) sort() {
	slices.SortFunc(s.Queues, func(a, b Queue) int {
		return cmp.Or(cmp.Compare(b.activityScore(), a.activityScore()), cmp.Compare(a.Name, b.Name))
	})
	slices.SortFunc(s.Kinds, func(a, b Kind) int {
		return cmp.Or(cmp.Compare(b.Attempts(), a.Attempts()), cmp.Compare(a.Name, b.Name))
	})
}

// Sum combines steps, which must be oldest first, into one step that starts at at.
func Sum(at int64, steps []Step) Step {
	sum := Step{At: at}
	queues, kinds := make(map[string]int), make(map[string]int)
	for i := range steps {
		s := &steps[i]
		sum.Watched += s.Watched
		sum.Submitted += s.Submitted
		sum.Succeeded += s.Succeeded
		sum.Dead += s.Dead
		sum.Cancelled += s.Cancelled
		sum.Busy += s.Busy
		sum.Oldest = max(sum.Oldest, s.Oldest)
		sum.Term, sum.Leader = s.Term, s.Leader
		for _, q := range s.Queues {
			at, ok := queues[q.Name]
			if !ok {
				at = len(sum.Queues)
				queues[q.Name] = at
				sum.Queues = append(sum.Queues, Queue{Name: q.Name})
			}
			sum.Queues[at].Ended += q.Ended
			sum.Queues[at].Busy += q.Busy
			if q.Attempts != nil {
				sum.Queues[at].Attempts = cmp.Or(sum.Queues[at].Attempts, new(Attempts))
				sum.Queues[at].Attempts.Add(q.Attempts)
			}
		}
		for j := range s.Kinds {
			k := &s.Kinds[j]
			at, ok := kinds[k.Name]
			if !ok {
				at = len(sum.Kinds)
				kinds[k.Name] = at
				sum.Kinds = append(sum.Kinds, Kind{Name: k.Name})
			}
			for b, n := range k.Runs {
				sum.Kinds[at].Runs[b] += n
			}
		}
	}
	sum.sort()
	return sum
}
