package dashboard

import (
	"cmp"
	"context"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/web/history"
)

// A master that is further behind makes up for what happened earlier: that is not put into the
// present.
const (
	maxSampleLeaderAge = 2 * time.Second // since it heard the leader
	maxSampleApplyLag  = 1000            // entries that it has and must apply
	maxSamplePeerLag   = 10_000          // entries that another one has applied; how far that was is known a second later
)

// sampler looks at this master's table now and then. Every master has its own charts.
type sampler struct {
	h            *Handler
	lastSample   time.Time // of the last look; zero: there was none, or the table was behind
	submitted    uint64    // by then
	freshSamples int       // looks since the table was behind
}

// minFreshSamples is how many looks, a second apart, a table must be up to date before it counts: the last
// entries that a master makes up for are few.
const minFreshSamples = 3

// runSampler samples the table until ctx ends.
func (h *Handler) runSampler(ctx context.Context) {
	s, start := sampler{h: h}, time.Now().Unix()
	loaded := h.seriesStore.Loaded()
	tick := time.NewTimer(0)
	defer tick.Stop()
	for {
		leader, changed := h.cfg.Node.Leader()
		if loaded == nil { // the changes before come first
			h.leaderLog.observe(leader.Name, leader.Term, time.Now())
		}
		select {
		case <-changed:
		case <-tick.C:
			s.takeSample(ctx, time.Now())
			wait := aligned.Next(history.StepLength)
			if s.lastSample.IsZero() { // charts begin as soon as there is a leader
				wait = min(wait, time.Second)
			}
			tick.Reset(wait)
		case <-loaded:
			loaded = nil
			h.sparklines.load(h.seriesStore, start)
			h.leaderLog.load(h.seriesStore, time.Now())
		case <-ctx.Done():
			return
		}
	}
}

// takeSample adds a step with what has happened since the last look.
func (s *sampler) takeSample(ctx context.Context, now time.Time) {
	step, workers := s.readStep()
	s.h.seriesStore.RemoveErrors(s.h.cfg.Node.Erased().Has)
	submitted, prevSubmitted, prevTime := step.Submitted, s.submitted, s.lastSample
	s.submitted, s.lastSample = submitted, now
	if s.isBehind(ctx) || prevTime.IsZero() && step.Leader == "" { // a master that starts reads its log first
		s.lastSample, s.freshSamples = time.Time{}, 0
		return
	}
	if s.freshSamples++; s.freshSamples < minFreshSamples {
		s.lastSample = time.Time{}
		return
	}
	elapsed := now.Sub(prevTime)
	if prevTime.IsZero() || elapsed <= 0 {
		return
	}
	const length = int64(history.StepLength / time.Second)
	step.At = now.Add(history.StepLength/2).Unix()/length*length - length
	step.Watched = uint64(elapsed.Milliseconds())
	step.Submitted = submitted - min(prevSubmitted, submitted)
	step.Busy *= step.Watched
	for i := range step.Queues {
		step.Queues[i].Busy *= step.Watched
	}
	s.h.sparklines.add(&step, workers)
	s.h.seriesStore.Put(step)
}

// readStep returns what the table holds, as a step that lacks the time: Submitted is of all time, and
// Busy how many tasks run. The workers have the number of their tasks.
func (s *sampler) readStep() (history.Step, map[string]int) {
	var step history.Step
	queueIndex := make(map[string]int) // place in Queues
	queue := func(name string) *history.Queue {
		i, ok := queueIndex[name]
		if !ok {
			i = len(step.Queues)
			queueIndex[name] = i
			step.Queues = append(step.Queues, history.Queue{Name: name})
		}
		return &step.Queues[i]
	}
	kinds := make(map[string]int)
	for _, e := range s.h.cfg.Node.TakeAttemptStats() {
		step.Succeeded += uint64(e.Succeeded)
		step.Dead += uint64(e.Dead)
		step.Cancelled += uint64(e.Cancelled)
		if e.Queue == "" { // of too many to tell apart
			continue
		}
		q := queue(e.Queue)
		q.Ended += uint64(e.Succeeded) + uint64(e.Dead) + uint64(e.Cancelled)
		if a := s.recordAttempts(&e); a.Count() > 0 {
			a.Add(q.Attempts)
			q.Attempts = a
		}
		i, ok := kinds[e.Kind]
		if !ok {
			i = len(step.Kinds)
			kinds[e.Kind] = i
			step.Kinds = append(step.Kinds, history.Kind{Name: e.Kind})
		}
		for b, n := range e.Runs {
			step.Kinds[i].Runs[b] += uint64(n)
		}
	}
	now := time.Now().UnixNano()
	cluster.EachQueue(s.h.cfg.Node, func(q *fsm.Queue) {
		step.Submitted += q.SubmittedTotal
		if n := uint64(q.Counts[fsm.Running] + q.Counts[fsm.Stopping]); n > 0 {
			step.Busy += n
			queue(q.Name).Busy = n
		}
		if q.OldestReadyAt != 0 {
			step.Oldest = max(step.Oldest, uint64(max(now-q.OldestReadyAt, 0))/1e6)
		}
	})
	workers := make(map[string]int)
	// A stale read of a running node cannot fail; of a stopped one there is nothing.
	pos, _ := s.h.cfg.Node.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		removed, _ := m.RemovedTotals()
		step.Submitted += removed
		for x := range m.Sessions() {
			workers[x.Worker] = x.Held
		}
	})
	leader, _ := s.h.cfg.Node.Leader()
	step.Term, step.Leader = pos.Term, leader.Name
	return step, workers
}

// recordAttempts returns the attempts of a queue and kind, and counts their errors. A failure has its own
// time, so it counts even while the master catches up.
func (s *sampler) recordAttempts(e *cluster.AttemptStats) *history.Attempts {
	a := &history.Attempts{Failed: uint64(e.PassedOn)}
	for b := range e.Runs {
		a.Runs[b], a.Waits[b] = uint64(e.Runs[b]), uint64(e.Waits[b])
	}
	for _, f := range e.Failures {
		a.Failed += uint64(f.Count)
		s.h.seriesStore.RecordFailure(history.ErrorKey{Queue: e.Queue, Kind: e.Kind, Title: cmp.Or(traceback.Title(f.Error), noMessageTitle)}, f)
	}
	return a
}

// isBehind reports whether the table is not that of the present.
func (s *sampler) isBehind(ctx context.Context) bool {
	pos, status := s.h.cfg.Node.Position(), s.h.cfg.Node.Status()
	if !s.h.cfg.Node.CaughtUp() || pos.Age > maxSampleLeaderAge || status.Commit > status.Applied+maxSampleApplyLag {
		return true
	}
	for _, m := range s.h.members.get(ctx, s.h.cfg.Node) {
		if m.Reachable && m.AppliedIndex > pos.Index+maxSamplePeerLag {
			return true
		}
	}
	return false
}
