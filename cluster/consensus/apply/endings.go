package apply

import (
	"cmp"
	"math/bits"
	"sync"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// AttemptStats says how tasks of one queue and kind ended, and how long their attempts ran.
type AttemptStats struct {
	Queue, Kind string // both "": all beyond the first few thousand pairs
	// Succeeded, Dead and Cancelled count tasks.
	Succeeded, Dead, Cancelled uint32
	// Runs counts attempts that succeeded, were suspended, failed or timed out: Runs[0] has those below a
	// millisecond, Runs[i] those below 2^i ms, the last one also all that took longer.
	Runs [RunBuckets]uint32
	// Waits counts, in the same buckets, how long finished tasks waited for their last attempt.
	Waits [RunBuckets]uint32
	// Failures are the attempts that failed or timed out, and the failed tries of steps, oldest first, whether or not
	// they are retried. Of more than maxFailures it is an even sample.
	Failures []Failure
	// PassedOn counts the other failed attempts: their errors are those of a child task or a try, whose Failures have them.
	PassedOn uint32

	stride uint32 // how many attempts a Failure stands for, less one
}

// Failure is an attempt that failed or timed out, or a failed try of a step.
type Failure struct {
	Task          uint64
	At            int64 // Unix nanoseconds
	Worker, Error string
	Step          string // the name, for a try
	Count         uint32 // attempts that it stands for in a sample
}

// maxFailures bounds the sample of one queue and kind.
const maxFailures = 512

// fail adds a failure. When the sample is full, every second one stands for its successor too.
func (x *AttemptStats) fail(f Failure) {
	if n := len(x.Failures); n > 0 && x.Failures[n-1].Count <= x.stride {
		x.Failures[n-1].Count++
		return
	}
	if len(x.Failures) == maxFailures {
		for i := range maxFailures / 2 {
			x.Failures[i] = x.Failures[2*i]
			x.Failures[i].Count *= 2
		}
		x.Failures, x.stride = x.Failures[:maxFailures/2], 2*x.stride+1
	}
	f.Count = 1
	x.Failures = append(x.Failures, f)
}

// bucket returns the index in AttemptStats.Runs for a duration in nanoseconds.
func bucket(d int64) int { return min(bits.Len64(uint64(max(d, 0))/fsm.Millisecond), RunBuckets-1) }

// RunBuckets is the number of buckets of AttemptStats.Runs; the last one begins at 70 minutes.
const RunBuckets = 24

// maxEndings bounds how many pairs of queue and kind are counted apart.
const maxEndings = 4096

// pair is what endings are counted by.
type pair struct{ queue, kind string }

// endings counts what the applied entries ended, until somebody takes it. Metrics have their own
// counts, since they begin with a master's leadership.
type endings struct {
	mu   sync.Mutex
	list []AttemptStats
	at   map[pair]int // in list

	byOptions map[*fsm.Options]int // in list; tasks of one queue and kind mostly share their options
}

// entry counts the events of an applied entry.
func (e *endings) entry(events []fsm.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range events {
		switch ev := &events[i]; ev.Kind {
		case fsm.TaskFinished:
			x := e.of(ev.Task.Options)
			switch ev.Task.State {
			case fsm.Succeeded:
				x.Succeeded++
			case fsm.Dead:
				x.Dead++
			default:
				x.Cancelled++
			}
			e.ran(ev)
		case fsm.TaskReady, fsm.TaskScheduled:
			e.ran(ev)
		case fsm.StepRecorded:
			if try := leader.FailedTry(ev); try != nil {
				e.of(ev.Task.Options).fail(Failure{Task: ev.Task.ID, At: try.At, Worker: ev.Task.Worker, Error: try.Error, Step: try.Name})
			}
		}
	}
}

// ran counts the attempt that an event ended, if it ended one by itself.
func (e *endings) ran(ev *fsm.Event) {
	n := len(ev.Task.Ended)
	if ev.Fence == 0 || n == 0 {
		return
	}
	a := &ev.Task.Ended[n-1]
	switch a.Cause {
	case fsm.CauseParked: // without these, workflows that wait would leave only their failures to count
		e.of(ev.Task.Options).Runs[bucket(a.At-a.StartedAt)]++
	case fsm.CauseCompleted, fsm.CauseFailed, fsm.CauseTimedOut:
		x := e.of(ev.Task.Options)
		x.Runs[bucket(a.At-a.StartedAt)]++
		if ev.Kind == fsm.TaskFinished && !leader.WasSuspended(ev.Task) { // before a retry, EligibleAt is already the next attempt's
			x.Waits[bucket(a.StartedAt-ev.Task.EligibleAt)]++
		}
		switch failed, origin := leader.FailedAttempt(ev); {
		case failed && origin != nil:
			x.PassedOn++
		case failed:
			x.fail(Failure{Task: ev.Task.ID, At: a.At, Worker: a.Worker, Error: cmp.Or(ev.Task.Error, a.Error)})
		}
	}
}

func (e *endings) of(o *fsm.Options) *AttemptStats {
	if i, ok := e.byOptions[o]; ok {
		return &e.list[i]
	}
	p := pair{o.Queue, o.Kind}
	i, ok := e.at[p]
	if !ok && len(e.list) >= maxEndings {
		p = pair{}
		i, ok = e.at[p]
	}
	if !ok {
		if e.at == nil {
			e.at = make(map[pair]int)
		}
		i = len(e.list)
		e.at[p] = i
		e.list = append(e.list, AttemptStats{Queue: p.queue, Kind: p.kind})
	}
	if e.byOptions == nil || len(e.byOptions) >= maxEndings {
		e.byOptions = make(map[*fsm.Options]int)
	}
	e.byOptions[o] = i
	return &e.list[i]
}

func (e *endings) take() []AttemptStats {
	e.mu.Lock()
	defer e.mu.Unlock()
	list := e.list
	e.list = make([]AttemptStats, 0, len(list))
	clear(e.byOptions)
	clear(e.at)
	return list
}
