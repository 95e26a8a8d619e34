package worker

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout is long enough that only a failing test reaches it.
const testTimeout = 20 * time.Second

// fakeMasters is a cluster of fake masters. The test drives the masters' side of each stream.
type fakeMasters struct {
	*leaderconntest.Cluster
	t       *testing.T
	streams chan *masterStream
}

// masterStream is the master's side of one stream.
type masterStream struct {
	t      *testing.T
	master *leaderconntest.Master
	s      leaderconntest.WorkStream
	attach *taskraftv1.Attach
	alive  chan struct{}                  // closed at the first message after the attach
	in     chan *taskraftv1.WorkerMessage // closed when the stream closes
	closed chan struct{}                  // closed after in
	end    chan error
}

func newFakeMasters(t *testing.T, n int) *fakeMasters {
	t.Helper()
	ms := &fakeMasters{Cluster: leaderconntest.New(t, n), t: t, streams: make(chan *masterStream, 16)}
	ms.Work = func(m *leaderconntest.Master, s leaderconntest.WorkStream) error {
		first, err := s.Recv()
		if err != nil {
			return err
		}
		sv := &masterStream{t: t, master: m, s: s, attach: first.GetAttach(), alive: make(chan struct{}), in: make(chan *taskraftv1.WorkerMessage, 1024), closed: make(chan struct{}), end: make(chan error, 1)}
		ms.streams <- sv
		go func() {
			defer close(sv.closed)
			defer close(sv.in)
			for n := 0; ; n++ {
				m, err := s.Recv()
				if err != nil {
					return
				}
				sv.in <- m
				if n == 0 {
					close(sv.alive)
				}
			}
		}()
		select {
		case err = <-sv.end:
		case <-sv.closed:
		}
		return err
	}
	ms.Lead(ms.Masters[0])
	return ms
}

// nextStream returns the next stream that a worker has opened.
func (ms *fakeMasters) nextStream() *masterStream {
	ms.t.Helper()
	select {
	case sv := <-ms.streams:
		return sv
	case <-time.After(testTimeout):
		ms.t.Fatal("no worker attached")
		return nil
	}
}

// accept attaches and returns the next stream that the worker actually uses. It skips abandoned
// streams: a worker may try a master before it knows the leader, and that stream can arrive late,
// when the master has become the leader.
func (ms *fakeMasters) accept() *masterStream {
	ms.t.Helper()
	for {
		sv := ms.nextStream()
		if sv.s.Send(attachedMessage(50*time.Millisecond)) != nil {
			continue
		}
		select {
		case <-sv.alive:
			return sv
		case <-sv.closed:
		case <-time.After(testTimeout):
			ms.t.Fatal("the worker is silent")
		}
	}
}

func (sv *masterStream) sendAttached(beat time.Duration) {
	sv.t.Helper()
	sv.send(attachedMessage(beat))
}

func attachedMessage(beat time.Duration) *taskraftv1.MasterMessage {
	return &taskraftv1.MasterMessage{Attached: &taskraftv1.Attached{
		Session: 1, Ttl: durationpb.New(10 * time.Second), HeartbeatEvery: durationpb.New(beat),
	}}
}

func (sv *masterStream) send(m *taskraftv1.MasterMessage) {
	sv.t.Helper()
	if err := sv.s.Send(m); err != nil {
		sv.t.Errorf("send: %v", err)
	}
}

// assign assigns tasks to the worker. The fence of each task is its id plus 100.
func (sv *masterStream) assign(kind string, ids ...uint64) {
	sv.t.Helper()
	m := &taskraftv1.MasterMessage{}
	for _, id := range ids {
		m.Assignments = append(m.Assignments, &taskraftv1.Assignment{
			Task: id, Fence: id + 100, Queue: "q", Kind: kind, Attempt: 1,
			Payload: []byte("work"), Timeout: durationpb.New(time.Minute),
		})
	}
	sv.send(m)
}

// recv returns the next message with a report, a change of the slots' state or a goodbye. It
// acknowledges heartbeats while it waits.
func (sv *masterStream) recv() *taskraftv1.WorkerMessage {
	sv.t.Helper()
	limit := time.After(testTimeout)
	for {
		select {
		case m, ok := <-sv.in:
			if !ok {
				sv.t.Fatal("the stream ended")
			}
			if h := m.GetHeartbeat(); h != nil {
				// This fails harmlessly if the worker has closed the stream.
				_ = sv.s.Send(&taskraftv1.MasterMessage{Heartbeat: &taskraftv1.HeartbeatAck{Seq: h.GetSeq()}})
			}
			if len(m.GetCompletions())+len(m.GetFailures())+len(m.GetReleases()) > 0 || m.GetDraining() || m.GetStuck() != nil || m.GetGoodbye() {
				return m
			}
		case <-limit:
			sv.t.Fatal("the worker is silent")
		}
	}
}

// sentReport summarizes the worker's report for one task.
type sentReport struct {
	Task  uint64
	Verb  Verb
	Text  string // result, error or detail
	Hints string // the flags of a failure, or the reason of a release
}

func reportsIn(m *taskraftv1.WorkerMessage) (all []sentReport) {
	for _, c := range m.GetCompletions() {
		all = append(all, sentReport{Task: c.GetTask(), Verb: VerbComplete, Text: string(c.GetResult())})
	}
	for _, f := range m.GetFailures() {
		s := sentReport{Task: f.GetTask(), Verb: VerbFail, Text: f.GetError()}
		switch {
		case f.GetPermanent():
			s.Hints = "permanent"
		case f.GetSnooze():
			s.Hints = "snooze " + f.GetRetryAfter().AsDuration().String()
		case f.GetRetryAfter() != nil:
			s.Hints = "after " + f.GetRetryAfter().AsDuration().String()
		}
		all = append(all, s)
	}
	for _, r := range m.GetReleases() {
		s := sentReport{Task: r.GetTask(), Verb: VerbRelease, Text: r.GetDetail()}
		if r.GetReason() != 0 {
			s.Hints = r.GetReason().String()
		}
		all = append(all, s)
	}
	return all
}

// collectReports waits for the reports of n tasks, and returns them sorted by task id. It sends no
// outcomes.
func (sv *masterStream) collectReports(n int) (all []sentReport) {
	sv.t.Helper()
	for len(all) < n {
		all = append(all, reportsIn(sv.recv())...)
	}
	slices.SortFunc(all, func(a, b sentReport) int { return cmp.Compare(a.Task, b.Task) })
	return all
}

func (sv *masterStream) sendOutcomes(o taskraftv1.Outcome, ids ...uint64) {
	sv.t.Helper()
	m := &taskraftv1.MasterMessage{}
	for _, id := range ids {
		m.Outcomes = append(m.Outcomes, &taskraftv1.OutcomeReply{Task: id, Fence: id + 100, Outcome: o})
	}
	sv.send(m)
}

// awaitGoodbye waits for the worker's goodbye, and then closes the stream.
func (sv *masterStream) awaitGoodbye() {
	sv.t.Helper()
	for {
		if m := sv.recv(); m.GetGoodbye() {
			sv.end <- nil
			return
		}
	}
}

// breakStream closes the stream with err, as a broken connection does.
func (sv *masterStream) breakStream(err error) { sv.end <- err }

// runningWorker is a call of Run under test.
type runningWorker struct {
	t       *testing.T
	stop    context.CancelFunc
	runErr  chan error
	settled chan Settled
}

func startWorker(t *testing.T, ms *fakeMasters, cfg Config) *runningWorker {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	r := &runningWorker{t: t, stop: stop, runErr: make(chan error, 1), settled: make(chan Settled, 1024)}
	cfg.Masters = ms.Addrs()
	cfg.ID = "w1"
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Slots == 0 {
		cfg.Slots = 4
	}
	cfg.OnOutcome = func(s Settled) { r.settled <- s }
	go func() { r.runErr <- Run(ctx, cfg) }()
	t.Cleanup(stop)
	return r
}

// awaitExit waits for Run to return, and returns its error.
func (r *runningWorker) awaitExit() error {
	r.t.Helper()
	select {
	case err := <-r.runErr:
		return err
	case <-time.After(testTimeout):
		r.t.Fatal("Run does not end")
		return nil
	}
}

// stopCleanly stops an idle worker, waits for its goodbye on sv, and expects Run to return nil.
func (r *runningWorker) stopCleanly(sv *masterStream) {
	r.t.Helper()
	r.stop()
	sv.awaitGoodbye()
	if err := r.awaitExit(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *runningWorker) wantSettled(want Settled) {
	r.t.Helper()
	select {
	case got := <-r.settled:
		if got != want {
			r.t.Fatalf("settled %+v, want %+v", got, want)
		}
	case <-time.After(testTimeout):
		r.t.Fatal("nothing settled")
	}
}

func echoHandler(_ context.Context, t *Task) (Result, error) {
	return Result{Data: t.Payload, ContentType: "text/plain"}, nil
}
