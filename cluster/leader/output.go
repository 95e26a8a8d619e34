package leader

import (
	"context"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
)

const (
	// MaxStoredOutputBytes is the most output of one attempt that can be stored, counted from its
	// start.
	MaxStoredOutputBytes = 1 << 30
	// defaultStoredOutputBytes is how much of an attempt's output is stored if neither the task nor
	// its queue sets a limit.
	defaultStoredOutputBytes = 1 << 20
)

// Output is a chunk of an attempt's output.
type Output = output.Chunk

// AddLive calls Engine.AddLive for the stream's worker.
func (s *Stream) AddLive(progress []*Progress, chunks []Output) {
	// Ignore the error. If leadership was lost, the stream is about to close, and the worker
	// resends everything.
	_ = s.l.e.AddLive(context.Background(), s.session.worker, progress, chunks)
}

// AddLive records progress and output from a worker. It ignores items unless they belong to the
// worker's attempt, which must be the task's current or last one. It does not wait for the disk,
// and takes ownership of the slices and their contents.
func (e *Engine) AddLive(ctx context.Context, worker string, progress []*Progress, chunks []Output) error {
	_, _, err := e.ingestOutput(ctx, worker, progress, chunks, false)
	return err
}

// WriteOutput is like AddLive for output only, but waits until a quorum has stored the output of
// tasks with CompleteOutput. It returns the storage rule for each of the worker's own attempts,
// keyed by fence. It fails with *NotLeaderError, output.ErrBusy or the context's error.
func (e *Engine) WriteOutput(ctx context.Context, worker string, chunks []Output) (map[uint64]output.Rule, error) {
	rules, receipt, err := e.ingestOutput(ctx, worker, nil, chunks, true)
	if err != nil {
		return nil, err
	}
	if err = receipt.Wait(ctx); errors.Is(err, output.ErrNotStored) {
		for fence := range rules {
			rules[fence] = output.Rule{}
		}
		err = nil
	}
	// Confirm leadership, because a deposed leader must not acknowledge the write. The new leader
	// may already have searched the masters for this output, and would miss it. It may also know of
	// attempts that are missing from this master's state.
	if _, deposed := e.confirmLeadership(ctx); deposed != nil {
		return nil, deposed
	}
	return rules, err
}

func (e *Engine) ingestOutput(ctx context.Context, worker string, progress []*Progress, chunks []Output, acknowledged bool) (rules map[uint64]output.Rule, receipt output.Receipt, err error) {
	l, err := e.activeLeadership()
	if err != nil {
		return nil, receipt, err
	}
	now := e.clock.Now()
	e.state.mu.RLock()
	if err := TokenFromContext(ctx).checkWorkerOwner(e.state.machine, worker); err != nil {
		e.state.mu.RUnlock()
		return nil, receipt, err
	}
	progress = slices.DeleteFunc(progress, func(p *Progress) bool {
		p.At = now
		t, _ := e.state.machine.Task(p.Task)
		return !isAttemptOf(t, worker, p.Fence)
	})
	chunks, rules = filterOwnOutput(e.state.machine, worker, chunks, acknowledged)
	e.state.mu.RUnlock()
	if len(chunks) > 0 && e.cfg.Output != nil { // must precede waking the Follows, which read the store
		receipt, err = e.cfg.Output().Add(chunks, rules)
	}
	if err == nil && len(progress)+len(chunks) > 0 {
		l.live.add(progress, splitLargeChunks(chunks))
		l.queueLateProgress(progress)
	}
	return rules, receipt, err
}

// splitLargeChunks splits chunks into parts of at most an eighth of MaxLiveOutputBytes. The
// liveStore evicts whole chunks, so it would retain little output if they were large.
func splitLargeChunks(chunks []Output) (parts []Output) {
	const size = MaxLiveOutputBytes / 8
	for _, c := range chunks {
		for ; len(c.Data) > size; c.Offset, c.Data = c.Offset+size, c.Data[size:] {
			part := c
			part.Data, part.End = c.Data[:size], false
			parts = append(parts, part)
		}
		parts = append(parts, c)
	}
	return parts
}

// filterOwnOutput filters chunks in place, keeping those that belong to the worker's attempts. It
// also returns the storage rule for each of those attempts, keyed by fence.
func filterOwnOutput(m *fsm.Machine, worker string, chunks []Output, acknowledged bool) ([]Output, map[uint64]output.Rule) {
	own, rules := chunks[:0], map[uint64]output.Rule{}
	var t *fsm.Task
	for _, c := range chunks {
		if t == nil || t.ID != c.Task {
			t, _ = m.Task(c.Task)
		}
		if !isAttemptOf(t, worker, c.Fence) {
			continue
		}
		if _, known := rules[c.Fence]; !known {
			rules[c.Fence] = output.Rule{Limit: outputLimit(m, t), Durable: acknowledged && t.CompleteOutput}
		}
		if c.Attempt == 0 {
			c.Attempt = t.Attempts
		}
		own = append(own, c)
	}
	return own, rules
}

// outputLimit returns how many bytes of an attempt's output to store.
func outputLimit(m *fsm.Machine, t *fsm.Task) uint64 {
	switch {
	case t.CompleteOutput:
		return MaxStoredOutputBytes
	case m.ArchiveFor() == 0:
		return 0
	}
	if q := m.Queue(t.Queue); q != nil && q.Settings.KeepOutput != nil {
		return *q.Settings.KeepOutput
	}
	return defaultStoredOutputBytes
}

// isAttemptOf reports whether worker and fence identify the task's current attempt, or its last
// attempt if none is running. t may be nil.
func isAttemptOf(t *fsm.Task, worker string, fence uint64) bool {
	if t == nil {
		return false
	}
	if t.Fence != 0 {
		return t.Fence == fence && t.Worker == worker
	}
	n := len(t.Ended)
	return n > 0 && t.Ended[n-1].Fence == fence && t.Ended[n-1].Worker == worker
}

// LiveOutput returns the output of a task that the leader has in memory. It returns nil if this
// master is not the leader.
func (e *Engine) LiveOutput(id uint64) []Output {
	if l := e.leadership.Load(); l != nil && l.open.Load() {
		return l.live.allOutput(id)
	}
	return nil
}

// IsLeaderSince reports whether this master's current term as the leader started before the given
// cluster time.
func (e *Engine) IsLeaderSince(at int64) bool {
	l := e.leadership.Load()
	return l != nil && l.open.Load() && at > l.loadedAt
}
