package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	attachLimit = 10 * time.Second // an attach costs a commit
	answerLimit = 2 * time.Second  // a heartbeat does not
	defaultBeat = 2 * time.Second
	briefStream = time.Second // a stream that breaks sooner was no success

	maxNames = 1000 // the masters' limit of kinds, and of programs, in an attach
)

var (
	errSilent = errors.New("the master is not responding")
	errResume = errors.New("the worker takes tasks again")
)

// stream is one attached stream. The goroutine that made it receives; one more
// sends, and one watches for silence.
type stream struct {
	w      *worker
	grpc   grpc.BidiStreamingClient[taskraftv1.WorkerMessage, taskraftv1.MasterMessage]
	end    context.CancelCauseFunc
	began  time.Time
	beat   time.Duration
	tick   *time.Ticker // of heartbeats
	heard  atomic.Int64 // when the last message arrived: ns since began
	ending bool         // the master asked to attach again, or moved
	told   slotState
}

// stream is a leaderconn.Call: it holds one stream on conn until it ends. Nil means
// that the stream worked, and that the next one may follow without a pause.
func (w *worker) stream(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	gs, err := taskraftv1.NewWorkerServiceClient(conn).Work(blobcall.WithBlobSupport(ctx))
	if err != nil {
		return err
	}
	w.open.Store(true)
	defer w.open.Store(false)
	s := &stream{w: w, grpc: gs, end: cancel, began: time.Now(), beat: defaultBeat}
	first, err := s.attach()
	if err != nil {
		return s.cause(ctx, err)
	}

	s.tick = time.NewTicker(s.beat)
	defer s.tick.Stop()
	var helpers sync.WaitGroup
	helpers.Go(func() { s.send(ctx) })
	helpers.Go(func() { s.watchSilence(ctx) })
	err = s.receive(ctx, first)
	err = s.cause(ctx, err)
	cancel(nil)
	helpers.Wait()

	switch {
	case err == nil:
		return nil
	case leaderconn.Reason(err) == reason.InvalidField:
		// A report that the master refuses would end every stream.
		w.table.dropLargest(err)
		return status.Error(codes.Unavailable, "a report was refused: "+err.Error())
	case status.Code(err) == codes.Unavailable && time.Since(s.began) >= briefStream:
		w.log.Debug("stream ended", "worker", w.cfg.ID, "err", err)
		return nil
	}
	return err
}

// cause replaces the error of our own cancellation with its reason, which may be none.
func (s *stream) cause(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case err != nil && cause == errSilent:
		return status.Error(codes.Unavailable, errSilent.Error())
	case cause == errResume:
		return nil
	}
	return err
}

// attach opens the session or takes it up again, with every fence whose outcome
// was not seen.
func (s *stream) attach() (*taskraftv1.MasterMessage, error) {
	limit := time.AfterFunc(attachLimit, func() { s.end(errSilent) })
	defer limit.Stop()
	w := s.w
	// An error of Send is only that the stream ended; Recv returns the reason.
	sent := time.Now()
	s.told = w.table.slotState()
	_ = s.grpc.Send(&taskraftv1.WorkerMessage{Attach: w.attachMessage(s.told.withheld)})
	if s.told.refusing { // at once: the attach has opened the slots again
		_ = s.grpc.Send(&taskraftv1.WorkerMessage{Draining: true})
	}
	m, err := s.grpc.Recv()
	if err != nil {
		return nil, err
	}
	at := m.GetAttached()
	if at == nil {
		return nil, status.Error(codes.Internal, "the master's first message is not about the attach")
	}
	pos := leaderconn.PositionFromProto(at.GetPosition())
	if pos.Before(w.follow.Position()) {
		return nil, leaderconn.ErrStaleResponse // a deposed leader that has not noticed yet
	}
	w.follow.Observe(pos)
	if d := at.GetHeartbeatEvery().AsDuration(); d > 0 {
		s.beat = d
	}
	w.table.lease.attached(sent, at.GetTtl().AsDuration())
	w.log.Info("attached", "worker", w.cfg.ID, "session", at.GetSession(), "term", pos.Term, "master", w.follow.Leader().GetGrpc())
	return m, nil
}

func (w *worker) attachMessage(withheld int) *taskraftv1.Attach {
	a := &taskraftv1.Attach{
		WorkerId: w.cfg.ID, BootId: w.boot, Labels: w.cfg.Labels, Slots: uint32(w.cfg.Slots),
		Held: w.table.fences(), ExitWhenDone: w.cfg.ExitWhenDone,
		Host: w.host, Pid: uint32(os.Getpid()), Version: w.cfg.Version,
		Stuck: w.table.stuckFences(), Steps: true, Has: w.cfg.Has, Withheld: uint32(withheld),
	}
	// A list that is too long is left out: what does not run here is handed back.
	if w.cfg.Default == nil && len(w.cfg.Handlers) <= maxNames {
		a.Kinds = slices.Sorted(maps.Keys(w.cfg.Handlers))
	}
	if len(w.cfg.Programs) <= maxNames {
		a.Programs = w.cfg.Programs
	}
	for _, q := range w.cfg.Queues {
		a.Queues = append(a.Queues, &taskraftv1.QueueWeight{Queue: q.Name, Weight: uint32(q.Weight)})
	}
	if w.cfg.TTL > 0 {
		a.Ttl = durationpb.New(w.cfg.TTL)
	}
	return a
}

// receive handles the master's messages until the stream ends, and reuses m for all
// of them. Nil: the stream ended in good order.
func (s *stream) receive(ctx context.Context, m *taskraftv1.MasterMessage) error {
	var settled []Settled
	for {
		s.heard.Store(int64(time.Since(s.began)))
		if settled = s.take(m, settled[:0]); s.ending {
			return nil
		}
		if err := s.grpc.RecvMsg(m); err != nil {
			if s.w.left.Load() {
				return nil
			}
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err() // a message of a stream that is over already
		}
	}
}

// take acts on one message.
func (s *stream) take(m *taskraftv1.MasterMessage, settled []Settled) []Settled {
	w := s.w
	settled = w.table.take(m, settled)
	w.settled(settled)
	for _, a := range m.GetAborts() {
		w.aborted(a)
	}
	if h := m.GetHeartbeat(); h != nil {
		// A master answers the heartbeats of a quarter of a second together. Counted from
		// there, the next ones come together, too, and wake it up once.
		s.tick.Reset(s.beat - s.beat/8)
		pos := leaderconn.PositionFromProto(h.GetPosition())
		if !pos.Before(w.follow.Position()) { // else it is from a deposed leader that has not noticed yet
			w.table.lease.answered(h.GetSeq())
		}
		w.follow.Observe(pos)
		s.ending = h.GetAttachAgain()
	}
	if m.GetNoMoreTasks() && w.cfg.ExitWhenDone {
		w.noMore()
	}
	if moved := m.GetMoved(); moved != nil {
		w.follow.Learn(moved, "")
		s.ending = true
	}
	return settled
}

// settled passes the reports that were answered to OnOutcome.
func (w *worker) settled(reports []Settled) {
	if w.cfg.OnOutcome == nil {
		return
	}
	for _, o := range reports {
		w.cfg.OnOutcome(o)
	}
}

// aborted ends an execution whose fence is void.
func (w *worker) aborted(a *taskraftv1.Abort) {
	cause := causeOf(a.GetReason())
	w.log.Debug("execution is void", "worker", w.cfg.ID, "task", a.GetTask(), "err", cause)
	w.table.abort(a.GetFence(), cause)
}

func causeOf(reason string) error {
	switch reason {
	case "timed_out":
		return ErrTimedOut
	case "cancelled":
		return ErrCancelled
	}
	return fmt.Errorf("%w (%s)", ErrLost, reason)
}

// watchSilence ends the stream when no message has arrived for too long.
func (s *stream) watchSilence(ctx context.Context) {
	limit := s.beat + answerLimit
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			silent := time.Since(s.began) - time.Duration(s.heard.Load())
			if silent >= limit {
				s.end(errSilent)
				return
			}
			timer.Reset(limit - silent)
		}
	}
}
