package leader

import (
	"context"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
)

const (
	// MaxStoredOutputBytes is how many bytes from the beginning of an attempt's output can be stored.
	MaxStoredOutputBytes = 1 << 30
	// defaultStoredOutputBytes is how many are stored if neither the task nor its queue says otherwise.
	defaultStoredOutputBytes = 1 << 20
)

// Output is a piece of what an attempt wrote.
type Output = output.Chunk

// AddLive is Engine.AddLive for the stream's worker.
func (s *Stream) AddLive(progress []*Progress, chunks []Output) {
	// Without leadership the stream is about to end, and the worker sends everything again.
	_ = s.l.e.AddLive(context.Background(), s.session.worker, progress, chunks)
}

// AddLive takes in progress and output of a worker's attempts, running or ended last, and ignores those of
// other attempts. It waits for no disk, and keeps the slices and what is in them.
func (e *Engine) AddLive(ctx context.Context, worker string, progress []*Progress, chunks []Output) error {
	_, _, err := e.ingestOutput(ctx, worker, progress, chunks, false)
	return err
}

// WriteOutput is AddLive for output, but waits until a majority has the output of tasks with CompleteOutput.
// It returns the rule for each of the worker's own attempts, by fence. Errors: *NotLeaderError,
// output.ErrBusy, and ctx's.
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
	// A deposed leader must not acknowledge: its successor may have looked for this output already, and may
	// know attempts that this table lacks.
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
	if len(chunks) > 0 && e.cfg.Output != nil { // before any Follow wakes and reads the store
		receipt, err = e.cfg.Output().Add(chunks, rules)
	}
	if err == nil && len(progress)+len(chunks) > 0 {
		l.live.add(progress, splitLargeChunks(chunks))
	}
	return rules, receipt, err
}

// splitLargeChunks cuts large chunks. The leader's memory drops whole chunks, and would otherwise keep little.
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

// filterOwnOutput returns the chunks that belong to a worker's attempts, and how these are stored.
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

// outputLimit is 0 below feature level 4, which has neither complete output nor an archive.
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

// isAttemptOf reports whether a task's present or last attempt is this one. The task may be nil.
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

// LiveOutput returns the output of a task that this master has in memory as the leader.
func (e *Engine) LiveOutput(id uint64) []Output {
	if l := e.leadership.Load(); l != nil && l.open.Load() {
		return l.live.allOutput(id)
	}
	return nil
}

// IsLeaderSince reports whether this master has been the leader since before a time of the table's clock.
func (e *Engine) IsLeaderSince(at int64) bool {
	l := e.leadership.Load()
	return l != nil && l.open.Load() && at > l.loadedAt
}
