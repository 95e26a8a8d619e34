package leader

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// rig is an Engine on top of a fake Raft. Every entry is decoded and applied twice: to the engine's
// state, and to a follower's.
type rig struct {
	t        testing.TB
	e        *Engine
	state    *State
	follower *fsm.Machine
	raft     *fakeRaft
}

// newRig starts an engine that is the leader in term 1. cfg may be nil.
func newRig(t testing.TB, cfg *Config) *rig {
	t.Helper()
	r := newIdleRig(t, cfg, systemTimeSource())
	r.begin(1)
	return r
}

// newIdleRig starts an engine that is not the leader.
func newIdleRig(t testing.TB, cfg *Config, src timeSource) *rig {
	t.Helper()
	if cfg == nil {
		cfg = &Config{}
	}
	cfg.Name = "n1"
	toFloor := []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: feature.Floor}}},
		{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: feature.Floor}}},
	}
	cfg.MigrationCommands = func() ([]*fsmpb.Command, error) { return toFloor, nil }
	if cfg.InitialCommands == nil {
		cfg.InitialCommands = func() []*fsmpb.Command { return toFloor }
	}
	r := &rig{t: t, state: NewState(fsm.New()), follower: fsm.New()}
	r.raft = &fakeRaft{rig: r, term: 1, queue: make(chan *fakeFuture, 1024), resumed: make(chan struct{})}
	close(r.raft.resumed)
	r.e = newEngineWithSource(*cfg, r.state, r.raft, src)
	r.raft.wg.Go(r.raft.run)
	return r
}

// begin makes the engine the leader in a term.
func (r *rig) begin(term uint64) {
	r.t.Helper()
	r.raft.mu.Lock()
	r.raft.term = term
	r.raft.mu.Unlock()
	if err := r.e.Begin(term); err != nil {
		r.t.Fatal(err)
	}
}

// close stops the engine and the fake Raft. Call it before a synctest bubble ends.
func (r *rig) close() {
	r.raft.resume()
	r.e.Stop()
	close(r.raft.queue)
	r.raft.wg.Wait()
}

// fakeRaft is a replicator that applies appended entries in order, each after the configured
// latency.
type fakeRaft struct {
	rig        *rig
	queue      chan *fakeFuture
	latency    time.Duration
	skipChecks bool   // for benchmarks: disables the follower and the recording of entries
	replay     func() // applies the entries of earlier terms; called once, before the next entry
	wg         sync.WaitGroup

	mu           sync.Mutex
	term         uint64
	index        uint64
	failWith     error // if set, every entry fails with this error
	applyFailed  bool  // entries that fail with failWith are still applied
	resumed      chan struct{}
	entries      []*fsm.Entry // all appended entries, in order
	sizes        []int
	confirm      func(ctx context.Context, term uint64) error
	confirms     int
	peakInFlight int // the most entries that were in flight at once
	inFlight     int
}

type fakeFuture struct {
	entry []byte
	done  chan struct{}
	a     *fsm.Applied
	err   error
}

func (f *fakeFuture) Wait() (*fsm.Applied, error) {
	<-f.done
	return f.a, f.err
}

func (f *fakeRaft) Append(b []byte) Future {
	x := &fakeFuture{entry: b, done: make(chan struct{})}
	f.mu.Lock()
	if !f.skipChecks {
		e, err := fsm.DecodeEntry(b)
		if err != nil {
			panic(err)
		}
		f.entries = append(f.entries, e)
		f.sizes = append(f.sizes, len(b))
	}
	f.inFlight++
	f.peakInFlight = max(f.peakInFlight, f.inFlight)
	f.mu.Unlock()
	f.queue <- x
	return x
}

func (f *fakeRaft) run() {
	for x := range f.queue {
		if f.latency > 0 {
			<-time.After(f.latency)
		}
		f.mu.Lock()
		resumed := f.resumed
		f.mu.Unlock()
		<-resumed
		f.mu.Lock()
		f.inFlight--
		term := f.term
		verdict := f.failWith
		applies := f.applyFailed
		f.mu.Unlock()
		if f.replay != nil {
			f.replay()
			f.replay = nil
		}
		if verdict == nil || applies {
			x.a = f.apply(term, x.entry)
		}
		if verdict != nil {
			x.a, x.err = nil, verdict
		}
		close(x.done)
	}
}

func (f *fakeRaft) apply(term uint64, b []byte) *fsm.Applied {
	f.index++
	e, _ := fsm.DecodeEntry(b)
	t := f.rig.state
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.machine.Apply(f.index, term, e)
	f.rig.e.Applied(a)
	if f.skipChecks {
		return a
	}
	e, _ = fsm.DecodeEntry(b)
	f.rig.follower.Apply(f.index, term, e)
	return a
}

func (f *fakeRaft) ConfirmTerm(ctx context.Context, term uint64) error {
	f.mu.Lock()
	f.confirms++
	confirm, now := f.confirm, f.term
	f.mu.Unlock()
	if confirm != nil {
		return confirm(ctx, term)
	}
	if now != term {
		return errors.New("another term")
	}
	return nil
}

func (*fakeRaft) PeerClocks() Clocks { return Clocks{Voters: 1} }

func (*fakeRaft) ReadClocks(context.Context) Clocks { return Clocks{Voters: 1} }

// pause keeps entries from being applied until resume is called.
func (f *fakeRaft) pause() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resumed = make(chan struct{})
}

func (f *fakeRaft) resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-f.resumed:
	default:
		close(f.resumed)
	}
}

// fail makes entries fail with err, or succeed again if err is nil. If applies is set, failing
// entries are still applied.
func (f *fakeRaft) fail(err error, applies bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failWith, f.applyFailed = err, applies
}

// entriesSince returns the entries appended after the first n, and the total number of entries.
func (f *fakeRaft) entriesSince(n int) ([]*fsm.Entry, int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.entries[n:], len(f.entries)
}

func (f *fakeRaft) entryCount() int {
	_, n := f.entriesSince(0)
	return n
}

func submitTo(queue string, n int) *fsmpb.Command {
	specs := make([]*fsmpb.TaskSpec, n)
	for i := range specs {
		specs[i] = &fsmpb.TaskSpec{Queue: queue}
	}
	return &fsmpb.Command{Principal: "client:t", Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}}
}

// submit submits n tasks and returns their ids.
func (r *rig) submit(queue string, n int) []uint64 {
	r.t.Helper()
	res, _, err := r.e.Propose(r.t.Context(), submitTo(queue, n))
	if err != nil || len(res.IDs) != n {
		r.t.Fatalf("submit: %v, %d ids", err, len(res.IDs))
	}
	return res.IDs
}

func hello(worker, boot string, slots int, queues ...string) Hello {
	h := Hello{Worker: worker, Boot: boot, Slots: slots}
	for _, q := range queues {
		h.Queues = append(h.Queues, fsm.QueueWeight{Queue: q, Weight: 1})
	}
	return h
}

// attach opens a stream.
func (r *rig) attach(h Hello) *Stream {
	r.t.Helper()
	s, err := r.e.Attach(r.t.Context(), h)
	if err != nil {
		r.t.Fatalf("attach %s: %v", h.Worker, err)
	}
	return s
}

// next returns a copy of the stream's next delivery.
func (r *rig) next(s *Stream) Delivery {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Second)
	defer cancel()
	b, err := s.Next(ctx)
	if err != nil {
		r.t.Fatalf("next: %v", err)
	}
	c := *b
	c.Assignments = append([]*fsm.Task(nil), b.Assignments...)
	c.Outcomes = append([]TaskOutcome(nil), b.Outcomes...)
	c.Aborts = append([]Abort(nil), b.Aborts...)
	return c
}

// complete reports success for tasks.
func (r *rig) complete(s *Stream, tasks ...*fsm.Task) {
	r.t.Helper()
	items := make([]*fsmpb.Completion, len(tasks))
	for i, t := range tasks {
		items[i] = &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: 1}
	}
	if err := s.Report(r.t.Context(), items, nil, nil); err != nil {
		r.t.Fatalf("report: %v", err)
	}
}

// task returns a task's record.
func (r *rig) task(id uint64) *fsm.Task {
	r.state.mu.RLock()
	defer r.state.mu.RUnlock()
	t, _ := r.state.machine.Task(id)
	return t
}

// checkFollowerMatches fails the test if the follower's state differs from the leader's.
func (r *rig) checkFollowerMatches() {
	r.t.Helper()
	r.state.mu.Lock()
	defer r.state.mu.Unlock()
	if a, b := snapshotBytes(r.t, r.state.machine), snapshotBytes(r.t, r.follower); string(a) != string(b) {
		r.t.Error(invariant.Violation("C1", "the two tables differ"))
	}
}

func snapshotBytes(t testing.TB, m *fsm.Machine) []byte {
	var b sliceWriter
	if _, err := m.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b
}

type sliceWriter []byte

var _ io.Writer = (*sliceWriter)(nil)

func (w *sliceWriter) Write(p []byte) (int, error) {
	*w = append(*w, p...)
	return len(p), nil
}

// commandKinds returns a short name for each command of an entry.
func commandKinds(e *fsm.Entry) []string {
	var out []string
	for _, c := range e.Commands {
		switch c.Kind.(type) {
		case *fsmpb.Command_Submit:
			out = append(out, "submit")
		case *fsmpb.Command_Assign:
			out = append(out, "assign")
		case *fsmpb.Command_Complete:
			out = append(out, "complete")
		case *fsmpb.Command_Fail:
			out = append(out, "fail")
		case *fsmpb.Command_Release:
			out = append(out, "release")
		case *fsmpb.Command_Cancel:
			out = append(out, "cancel")
		case *fsmpb.Command_Retry:
			out = append(out, "retry")
		case *fsmpb.Command_OpenSession:
			out = append(out, "open")
		case *fsmpb.Command_UpdateSession:
			out = append(out, "update")
		case *fsmpb.Command_CloseSession:
			out = append(out, "close")
		case *fsmpb.Command_ExpireSession:
			out = append(out, "expire")
		case *fsmpb.Command_Tick:
			out = append(out, "tick")
		case *fsmpb.Command_SetQueue:
			out = append(out, "set-queue")
		default:
			out = append(out, "other")
		}
	}
	return out
}
