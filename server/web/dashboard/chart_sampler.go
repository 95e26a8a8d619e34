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
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// A master that exceeds one of these limits is catching up with the leader, and records no chart
// data. The charts would otherwise show the old log entries that it applies as current activity.
const (
	// maxSampleLeaderAge limits the time since the last contact with the leader.
	maxSampleLeaderAge = 2 * time.Second
	// maxSampleApplyLag limits the number of log entries that are committed but not applied.
	maxSampleApplyLag = 1000
	// maxSamplePeerLag limits how many log entries another master may be ahead. That master's index
	// may be a second old.
	maxSamplePeerLag = 10_000
)

// sampler periodically samples this master's state. Every master has its own charts.
type sampler struct {
	h *Handler
	// lastSample is the time of the previous sample. It is zero before the first one, and while
	// this master is catching up with the leader.
	lastSample time.Time
	submitted  uint64 // the total of submitted tasks at the last sample
	// freshSamples counts the consecutive samples at which this master was caught up with the
	// leader.
	freshSamples int
}

// minFreshSamples is the number of consecutive samples, a second apart, at which this master must
// appear caught up before it records chart data again. One is not enough, because the lag falls
// below the limits of isBehind while the master is still applying old entries.
const minFreshSamples = 3

// runSampler samples the state until ctx is done.
func (h *Handler) runSampler(ctx context.Context) {
	s, start := sampler{h: h}, time.Now().Unix()
	loaded := h.seriesStore.Loaded()
	tick := time.NewTimer(0)
	defer tick.Stop()
	for {
		leader, changed := h.cfg.Node.Leader()
		// Record the current leader only after the earlier leader changes have been loaded from
		// disk, so that the changes stay in order.
		if loaded == nil {
			h.leaderLog.observe(leader.Name, leader.Term, time.Now())
		}
		select {
		case <-changed:
		case <-tick.C:
			s.takeSample(ctx, time.Now())
			wait := aligned.Next(timeseries.StepLength)
			if s.lastSample.IsZero() { // sample sooner, so that the charts start as soon as there is a leader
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

// takeSample stores a time step with the activity since the previous sample.
func (s *sampler) takeSample(ctx context.Context, now time.Time) {
	step, workers := s.readStep()
	s.h.seriesStore.RemoveErrors(s.h.cfg.Node.Erased().Has)
	submitted := step.Submitted
	prevSubmitted := s.submitted
	prevTime := s.lastSample
	s.submitted, s.lastSample = submitted, now
	// Record nothing while this master applies old log entries. A master that has just started and
	// knows no leader has yet to replay its log.
	if s.isBehind(ctx) || (prevTime.IsZero() && step.Leader == "") {
		s.lastSample, s.freshSamples = time.Time{}, 0
		return
	}
	s.freshSamples++
	if s.freshSamples < minFreshSamples {
		s.lastSample = time.Time{}
		return
	}
	elapsed := now.Sub(prevTime)
	if prevTime.IsZero() || elapsed <= 0 {
		return
	}
	const length = int64(timeseries.StepLength / time.Second)
	step.At = now.Add(timeseries.StepLength/2).Unix()/length*length - length
	step.Watched = uint64(elapsed.Milliseconds())
	step.Submitted = submitted - min(prevSubmitted, submitted)
	step.Busy *= step.Watched
	for i := range step.Queues {
		step.Queues[i].Busy *= step.Watched
	}
	s.h.sparklines.add(&step, workers)
	s.h.seriesStore.Put(step)
}

// readStep reads the current counters of this master's state. Two fields of the result are raw
// readings, which the caller converts to values for a time step: Submitted is the all-time total,
// and Busy is the number of running tasks. The map has the number of tasks that each worker holds.
func (s *sampler) readStep() (timeseries.Step, map[string]int) {
	var step timeseries.Step
	queueIndex := make(map[string]int) // indexes into step.Queues
	queue := func(name string) *timeseries.Queue {
		i, ok := queueIndex[name]
		if !ok {
			i = len(step.Queues)
			queueIndex[name] = i
			step.Queues = append(step.Queues, timeseries.Queue{Name: name})
		}
		return &step.Queues[i]
	}
	kinds := make(map[string]int)
	for _, e := range s.h.cfg.Node.TakeAttemptStats() {
		step.Succeeded += uint64(e.Succeeded)
		step.Dead += uint64(e.Dead)
		step.Cancelled += uint64(e.Cancelled)
		if e.Queue == "" { // the overflow bucket, used when there are too many queues and kinds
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
			step.Kinds = append(step.Kinds, timeseries.Kind{Name: e.Kind})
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
	// A stale read fails only if the node has stopped, and then there is nothing to sample.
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

// recordAttempts adds the failures in e to the store's error counts, and returns the attempt
// statistics of e. Unlike chart data, failures are recorded even while this master is catching up,
// because each one has its own timestamp.
func (s *sampler) recordAttempts(e *cluster.AttemptStats) *timeseries.Attempts {
	a := &timeseries.Attempts{Failed: uint64(e.PassedOn)}
	for b := range e.Runs {
		a.Runs[b], a.Waits[b] = uint64(e.Runs[b]), uint64(e.Waits[b])
	}
	for _, f := range e.Failures {
		a.Failed += uint64(f.Count)
		s.h.seriesStore.RecordFailure(timeseries.ErrorKey{Queue: e.Queue, Kind: e.Kind, Title: cmp.Or(traceback.Title(f.Error), noMessageTitle)}, f)
	}
	return a
}

// isBehind reports whether this master's state is out of date.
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
