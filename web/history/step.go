package history

import (
	"cmp"
	"slices"
)

// Step is what a master saw of its table in a length of time.
type Step struct {
	// At is when it begins, in Unix seconds.
	At int64
	// Watched is for how long the table was looked at, in milliseconds. It is more than the step's
	// length when a look came late, and then reaches back before At.
	Watched uint64

	Submitted, Succeeded, Dead, Cancelled uint64

	Busy   uint64 // milliseconds that tasks ran, all added up: Busy / Watched were running
	Oldest uint64 // the longest that a ready task had waited, in milliseconds

	Term   uint64 // at its end
	Leader string // "": none was known

	Queues []Queue // the busiest first
	Kinds  []Kind  // the same
}

// Queue is what a queue adds to a step.
type Queue struct {
	Name  string
	Ended uint64 // tasks
	Busy  uint64 // as in Step

	Attempts *Attempts // nil if none ended, or if the step had no room for them
}

// Attempts describes the attempts of a queue that succeeded, failed or timed out.
type Attempts struct {
	Failed      uint64 // or timed out, with the failed tries of workflow steps
	Runs, Waits Histogram
}

// Count returns the number of which Failed is a share. One attempt can have several failed tries.
func (a *Attempts) Count() uint64 { return max(a.Runs.Count(), a.Failed) }

// Add adds other attempts, which may be nil.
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

// Queue returns a queue's part of the step, which is empty if the step does not name it.
func (s *Step) Queue(name string) Queue {
	for _, q := range s.Queues {
		if q.Name == name {
			return q
		}
	}
	return Queue{}
}

// Kind is how long attempts at tasks of one kind ran.
type Kind struct {
	Name string
	Runs Histogram
}

// Attempts returns how many there were.
func (k *Kind) Attempts() uint64 { return k.Runs.Count() }

// Ended returns how many tasks did.
func (s *Step) Ended() uint64 { return s.Succeeded + s.Dead + s.Cancelled }

// weight orders queues: a task that ended counts like one that ran for a second.
func (q *Queue) weight() uint64 { return 1000*q.Ended + q.Busy }

// sort puts the busiest queues and kinds first, and equal ones in the order of their names.
func (s *Step) sort() {
	slices.SortFunc(s.Queues, func(a, b Queue) int {
		return cmp.Or(cmp.Compare(b.weight(), a.weight()), cmp.Compare(a.Name, b.Name))
	})
	slices.SortFunc(s.Kinds, func(a, b Kind) int {
		return cmp.Or(cmp.Compare(b.Attempts(), a.Attempts()), cmp.Compare(a.Name, b.Name))
	})
}

// Sum adds steps up, the oldest first, to one that begins at a time.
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
