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
	attachResponseTimeout    = 10 * time.Second // an attach costs a commit
	heartbeatResponseTimeout = 2 * time.Second  // a heartbeat does not
	defaultHeartbeatInterval = 2 * time.Second
	minHealthyStreamAge      = time.Second // a stream that breaks sooner was no success

	maxAttachNames = 1000 // the masters' limit of kinds, and of programs, in an attach
)

var (
	errMasterUnresponsive = errors.New("the master is not responding")
	errResume             = errors.New("the worker takes tasks again")
)

// stream is one attached stream. The goroutine that made it receives; one more
// sends, and one watches for silence.
type stream struct {
	w                 *worker
	grpc              grpc.BidiStreamingClient[taskraftv1.WorkerMessage, taskraftv1.MasterMessage]
	cancel            context.CancelCauseFunc
	startTime         time.Time
	heartbeatInterval time.Duration
	heartbeatTicker   *time.Ticker // of heartbeats
	lastReceive       atomic.Int64 // when the last message arrived: ns since began
	mustReattach      bool         // the master asked to attach again, or moved
	reportedState     slotState
}

// runStream is a leaderconn.Call: it holds one stream on conn until it ends. Nil means
// that the stream worked, and that the next one may follow without a pause.
func (w *worker) runStream(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	gs, err := taskraftv1.NewWorkerServiceClient(conn).Work(blobcall.WithBlobSupport(ctx))
	if err != nil {
		return err
	}
	w.streamOpen.Store(true)
	defer w.streamOpen.Store(false)
	s := &stream{w: w, grpc: gs, cancel: cancel, startTime: time.Now(), heartbeatInterval: defaultHeartbeatInterval}
	first, err := s.attach()
	if err != nil {
		return s.translateCancel(ctx, err)
	}

	s.heartbeatTicker = time.NewTicker(s.heartbeatInterval)
	defer s.heartbeatTicker.Stop()
	var helpers sync.WaitGroup
	helpers.Go(func() { s.sendLoop(ctx) })
	helpers.Go(func() { s.watchForTimeout(ctx) })
	err = s.receiveLoop(ctx, first)
	err = s.translateCancel(ctx, err)
	cancel(nil)
	helpers.Wait()

	switch {
	case err == nil:
		return nil
	case leaderconn.Reason(err) == reason.InvalidField:
		// A report that the master refuses would end every stream.
		w.table.failLargestReport(err)
		return status.Error(codes.Unavailable, "a report was refused: "+err.Error())
	case status.Code(err) == codes.Unavailable && time.Since(s.startTime) >= minHealthyStreamAge:
		w.log.Debug("stream ended", "worker", w.cfg.ID, "err", err)
		return nil
	}
	return err
}

// translateCancel replaces the error of our own cancellation with its reason, which may be none.
func (s *stream) translateCancel(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case err != nil && cause == errMasterUnresponsive:
		return status.Error(codes.Unavailable, errMasterUnresponsive.Error())
	case cause == errResume:
		return nil
	}
	return err
}

// attach opens the session or takes it up again, with every fence whose outcome
// was not seen.
func (s *stream) attach() (*taskraftv1.MasterMessage, error) {
	timer := time.AfterFunc(attachResponseTimeout, func() { s.cancel(errMasterUnresponsive) })
	defer timer.Stop()
	w := s.w
	// An error of Send is only that the stream ended; Recv returns the reason.
	sent := time.Now()
	s.reportedState = w.table.slotState()
	_ = s.grpc.Send(&taskraftv1.WorkerMessage{Attach: w.attachMessage(s.reportedState.withheld)})
	if s.reportedState.unavailable { // at once: the attach has opened the slots again
		_ = s.grpc.Send(&taskraftv1.WorkerMessage{Draining: true})
	}
	m, err := s.grpc.Recv()
	if err != nil {
		return nil, err
	}
	attached := m.GetAttached()
	if attached == nil {
		return nil, status.Error(codes.Internal, "the master's first message is not about the attach")
	}
	pos := leaderconn.PositionFromProto(attached.GetPosition())
	if pos.Before(w.leaderConn.Position()) {
		return nil, leaderconn.ErrStaleResponse // a deposed leader that has not noticed yet
	}
	w.leaderConn.Observe(pos)
	if d := attached.GetHeartbeatEvery().AsDuration(); d > 0 {
		s.heartbeatInterval = d
	}
	w.table.lease.onAttached(sent, attached.GetTtl().AsDuration())
	w.log.Info("attached", "worker", w.cfg.ID, "session", attached.GetSession(), "term", pos.Term, "master", w.leaderConn.Leader().GetGrpc())
	return m, nil
}

func (w *worker) attachMessage(withheld int) *taskraftv1.Attach {
	a := &taskraftv1.Attach{
		WorkerId: w.cfg.ID, BootId: w.bootID, Labels: w.cfg.Labels, Slots: uint32(w.cfg.Slots),
		Held: w.table.prepareAttach(), ExitWhenDone: w.cfg.ExitWhenDone,
		Host: w.host, Pid: uint32(os.Getpid()), Version: w.cfg.Version,
		Stuck: w.table.stuckFences(), Steps: true, Has: w.cfg.Has, Withheld: uint32(withheld),
	}
	// A list that is too long is left out: what does not run here is handed back.
	if w.cfg.Default == nil && len(w.cfg.Handlers) <= maxAttachNames {
		a.Kinds = slices.Sorted(maps.Keys(w.cfg.Handlers))
	}
	if len(w.cfg.Programs) <= maxAttachNames {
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

// receiveLoop handles the master's messages until the stream ends, and reuses m for all
// of them. Nil: the stream ended in good order.
func (s *stream) receiveLoop(ctx context.Context, m *taskraftv1.MasterMessage) error {
	var settled []Settled
	for {
		s.lastReceive.Store(int64(time.Since(s.startTime)))
		if settled = s.handleMessage(m, settled[:0]); s.mustReattach {
			return nil
		}
		if err := s.grpc.RecvMsg(m); err != nil {
			if s.w.goodbyeSent.Load() {
				return nil
			}
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err() // a message of a stream that is over already
		}
	}
}

// handleMessage acts on one message.
func (s *stream) handleMessage(m *taskraftv1.MasterMessage, settled []Settled) []Settled {
	w := s.w
	settled = w.table.applyMessage(m, settled)
	w.notifyOutcomes(settled)
	for _, a := range m.GetAborts() {
		w.handleAbort(a)
	}
	if h := m.GetHeartbeat(); h != nil {
		// A master answers the heartbeats of a quarter of a second together. Counted from
		// there, the next ones come together, too, and wake it up once.
		s.heartbeatTicker.Reset(s.heartbeatInterval - s.heartbeatInterval/8)
		pos := leaderconn.PositionFromProto(h.GetPosition())
		if !pos.Before(w.leaderConn.Position()) { // else it is from a deposed leader that has not noticed yet
			w.table.lease.onHeartbeatAcked(h.GetSeq())
		}
		w.leaderConn.Observe(pos)
		s.mustReattach = h.GetAttachAgain()
	}
	if m.GetNoMoreTasks() && w.cfg.ExitWhenDone {
		w.signalNoMoreTasks()
	}
	if moved := m.GetMoved(); moved != nil {
		w.leaderConn.Learn(moved, "")
		s.mustReattach = true
	}
	return settled
}

// notifyOutcomes passes the reports that were answered to OnOutcome.
func (w *worker) notifyOutcomes(reports []Settled) {
	if w.cfg.OnOutcome == nil {
		return
	}
	for _, o := range reports {
		w.cfg.OnOutcome(o)
	}
}

// handleAbort ends an execution whose fence is void.
func (w *worker) handleAbort(a *taskraftv1.Abort) {
	cause := abortCause(a.GetReason())
	w.log.Debug("execution is void", "worker", w.cfg.ID, "task", a.GetTask(), "err", cause)
	w.table.abort(a.GetFence(), cause)
}

func abortCause(reason string) error {
	switch reason {
	case "timed_out":
		return ErrTimedOut
	case "cancelled":
		return ErrCancelled
	}
	return fmt.Errorf("%w (%s)", ErrLost, reason)
}

// watchForTimeout ends the stream when no message has arrived for too long.
func (s *stream) watchForTimeout(ctx context.Context) {
	timeout := s.heartbeatInterval + heartbeatResponseTimeout
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			idle := time.Since(s.startTime) - time.Duration(s.lastReceive.Load())
			if idle >= timeout {
				s.cancel(errMasterUnresponsive)
				return
			}
			timer.Reset(timeout - idle)
		}
	}
}
