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
	attachResponseTimeout    = 10 * time.Second // long, because an attach needs a commit
	heartbeatResponseTimeout = 2 * time.Second  // short, because the leader answers a heartbeat without a commit
	defaultHeartbeatInterval = 2 * time.Second
	minHealthyStreamAge      = time.Second // a stream that breaks sooner counts as a failed connection

	// maxAttachNames is how many task kinds, and how many command names, the masters allow a worker
	// to list when it connects.
	maxAttachNames = 1000
)

var (
	errMasterUnresponsive = errors.New("the master is not responding")
	errResume             = errors.New("the worker takes tasks again")
)

// stream is one gRPC stream to the leader, over which the worker receives tasks and sends reports.
// The goroutine that created it receives messages. A second goroutine sends, and a third closes the
// stream if the master stops responding.
type stream struct {
	w                 *worker
	grpc              grpc.BidiStreamingClient[taskraftv1.WorkerMessage, taskraftv1.MasterMessage]
	cancel            context.CancelCauseFunc
	startTime         time.Time
	heartbeatInterval time.Duration
	heartbeatTicker   *time.Ticker
	lastReceive       atomic.Int64 // when the last message arrived, in nanoseconds since startTime
	mustReattach      bool         // the master has asked for a new attach, or has named another leader
	reportedState     slotState
	ttl               time.Duration
	// acknowledgementDue is signalled when an assignment with a short timeout has arrived. The
	// masters then count that timeout only if a later message shows that the worker has it.
	acknowledgementDue chan struct{}
}

// runStream is a leaderconn.Call that opens a stream on conn and serves it until it closes. It
// returns nil if the stream was healthy, so that the next stream can be opened without a backoff.
func (w *worker) runStream(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := w.cfg.checkLimitSupport(ctx, conn); err != nil {
		return err
	}
	gs, err := taskraftv1.NewWorkerServiceClient(conn).Work(blobcall.WithBlobSupport(ctx))
	if err != nil {
		return err
	}
	w.streamOpen.Store(true)
	defer w.streamOpen.Store(false)
	s := &stream{w: w, grpc: gs, cancel: cancel, startTime: time.Now(), heartbeatInterval: defaultHeartbeatInterval}
	s.acknowledgementDue = make(chan struct{}, 1)
	first, err := s.attach()
	if err != nil {
		return s.translateCancel(ctx, err)
	}
	w.streamAttached.Store(true)
	defer w.streamAttached.Store(false)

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
		// Resending a report that the master rejects would close every further stream too.
		w.table.failLargestReport(err)
		return status.Error(codes.Unavailable, "a report was refused: "+err.Error())
	case status.Code(err) == codes.Unavailable && time.Since(s.startTime) >= minHealthyStreamAge:
		w.log.Debug("stream ended", "worker", w.cfg.ID, "err", err)
		return nil
	}
	return err
}

// translateCancel replaces err if the worker has cancelled the stream itself. It returns
// Unavailable for an unresponsive master, and nil for a deliberate reattach.
func (s *stream) translateCancel(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case err != nil && cause == errMasterUnresponsive:
		return status.Error(codes.Unavailable, errMasterUnresponsive.Error())
	case cause == errResume:
		return nil
	}
	return err
}

// attach opens or resumes the session, and lists the fences of all attempts whose outcomes have not
// arrived. It returns the master's first message.
func (s *stream) attach() (*taskraftv1.MasterMessage, error) {
	timer := time.AfterFunc(attachResponseTimeout, func() { s.cancel(errMasterUnresponsive) })
	defer timer.Stop()
	w := s.w
	// An error from Send only means that the stream has closed. Recv returns the reason.
	sent := time.Now()
	s.reportedState = w.table.slotState()
	_ = s.grpc.Send(&taskraftv1.WorkerMessage{Attach: w.attachMessage(s.reportedState.withheld)})
	_ = s.grpc.Send(&taskraftv1.WorkerMessage{}) // promises acknowledgements
	// The master treats the slots of a worker that has just connected as available, so tell it
	// immediately that they are not.
	if s.reportedState.unavailable {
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
	s.ttl = attached.GetTtl().AsDuration()
	w.table.lease.onAttached(sent, s.ttl)
	if attached.GetSession() != w.session {
		w.session = attached.GetSession()
		w.declarer.onSessionOpened()
	}
	w.log.Info("attached", "worker", w.cfg.ID, "session", attached.GetSession(), "term", pos.Term, "master", w.leaderConn.Leader().GetGrpc())
	return m, nil
}

func (w *worker) attachMessage(withheld int) *taskraftv1.Attach {
	a := &taskraftv1.Attach{
		WorkerId: w.cfg.ID, BootId: w.bootID, Labels: w.cfg.Labels, Slots: uint32(w.cfg.Slots),
		Held: w.table.prepareAttach(), ExitWhenDone: w.cfg.ExitWhenDone,
		Host: w.host, Pid: uint32(os.Getpid()), Version: w.cfg.Version,
		Stuck: w.table.stuckFences(), Steps: true, Has: w.cfg.Has, Withheld: uint32(withheld),
		App: w.cfg.App, Declarations: w.declarer.declarations, Supervises: true, Compensates: true, Limits: w.cfg.announcedLimits(),
	}
	if w.cfg.App != "" { // for masters below feature level 8
		a.Schedules = w.declarer.revisions
	}
	// List the kinds and the commands that the worker can run, but omit a list that is longer than
	// the masters allow. The masters then assign any such task, and the worker releases those that
	// it cannot run.
	if w.cfg.Default == nil && len(w.cfg.Handlers) <= maxAttachNames {
		a.Kinds = slices.Sorted(maps.Keys(w.cfg.Handlers))
	}
	if len(w.cfg.Programs) <= maxAttachNames {
		a.Programs = w.cfg.Programs
	}
	for _, q := range w.cfg.Queues {
		a.Queues = append(a.Queues, &taskraftv1.QueueWeight{Queue: q.Name, Weight: uint32(q.Weight), Slots: uint32(q.Slots)})
	}
	if w.cfg.TTL > 0 {
		a.Ttl = durationpb.New(w.cfg.TTL)
	}
	return a
}

// receiveLoop handles m and all further messages from the master, until the stream closes. It
// reuses m for each message. It returns nil if the stream closed in an orderly way.
func (s *stream) receiveLoop(ctx context.Context, m *taskraftv1.MasterMessage) error {
	var settled []Settled
	for {
		s.lastReceive.Store(int64(time.Since(s.startTime)))
		settled = s.handleMessage(m, settled[:0])
		if s.mustReattach {
			return nil
		}
		if err := s.grpc.RecvMsg(m); err != nil {
			if s.w.goodbyeSent.Load() {
				return nil
			}
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err() // ignore messages that arrive after cancellation
		}
	}
}

// handleMessage handles one message from the master. It appends the outcomes in m to settled, which
// the caller reuses as a buffer.
func (s *stream) handleMessage(m *taskraftv1.MasterMessage, settled []Settled) []Settled {
	w := s.w
	if slices.ContainsFunc(m.GetAssignments(), s.needsAcknowledgement) {
		select {
		case s.acknowledgementDue <- struct{}{}:
		default:
		}
	}
	settled = w.table.applyMessage(m, settled)
	w.notifyOutcomes(settled)
	for _, a := range m.GetAborts() {
		w.handleAbort(a)
	}
	if h := m.GetHeartbeat(); h != nil {
		// A master responds to all heartbeats of a quarter of a second together. Timing the next
		// heartbeat from that response makes the heartbeats of all workers arrive together too, so
		// that they wake the master only once.
		s.heartbeatTicker.Reset(s.heartbeatInterval - s.heartbeatInterval/8)
		pos := leaderconn.PositionFromProto(h.GetPosition())
		if !pos.Before(w.leaderConn.Position()) { // otherwise it is from a deposed leader that has not noticed yet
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

func (s *stream) needsAcknowledgement(a *taskraftv1.Assignment) bool {
	return a.GetTimeout().AsDuration() < 2*s.ttl
}

// notifyOutcomes passes the outcomes of reports to OnOutcome.
func (w *worker) notifyOutcomes(reports []Settled) {
	if w.cfg.OnOutcome == nil || w.hasReturned.Load() {
		return
	}
	for _, o := range reports {
		w.cfg.OnOutcome(o)
	}
}

// handleAbort stops an attempt whose fence the masters have invalidated.
func (w *worker) handleAbort(a *taskraftv1.Abort) {
	cause := abortCause(a.GetReason())
	w.log.Debug("attempt aborted by the masters", "worker", w.cfg.ID, "task", a.GetTask(), "err", cause)
	w.table.abort(a.GetFence(), cause)
}

// abortCause converts the reason of an abort into the cause with which the handler's context is
// cancelled.
func abortCause(reason string) error {
	switch reason {
	case "timed_out":
		return ErrTimedOut
	case "cancelled":
		return ErrCancelled
	}
	return fmt.Errorf("%w (%s)", ErrLost, reason)
}

// watchForTimeout closes the stream if no message arrives within the heartbeat interval plus
// heartbeatResponseTimeout.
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
