package rpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/slab"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type workStream = grpc.BidiStreamingServer[taskraftv1.WorkerMessage, taskraftv1.MasterMessage]

// One message carries at most this much, so that a worker can start on the
// first task while the rest is on its way, and no message is too large.
const (
	maxSpread      = 512
	maxSpreadBytes = 1 << 20 // of payload; one task may have more
)

// Work serves one worker: this goroutine sends, a second one reads.
func (s *Server) Work(stream workStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello, err := helloOf(first.GetAttach())
	if err != nil {
		return err
	}
	hello.Blobs = hello.Blobs || knowsBlobs(stream.Context())
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	ws, err := again(ctx, func() (*leader.Stream, error) {
		ws, err := s.node.Attach(ctx, hello)
		if err != nil {
			return nil, s.statusOf(err)
		}
		return ws, nil
	})
	if err != nil {
		return err
	}
	defer ws.Close()

	received := make(chan error, 1)
	var goodbye atomic.Bool
	go func() {
		defer cancel()
		received <- s.receive(ctx, stream, ws, &goodbye)
	}()
	err = s.send(ctx, stream, ws)
	if goodbye.Load() { // its session has ended, and so what is sent
		return <-received
	}
	select {
	case err = <-received: // a bad message, or the worker is gone
	default: // moved, replaced or broken: returning ends the receiver
	}
	return err
}

// helloOf checks an attach.
func helloOf(a *taskraftv1.Attach) (leader.Hello, error) {
	if a == nil {
		return leader.Hello{}, violated("attach", "missing: it must be the first message")
	}
	var v violations
	v.worker(a.GetWorkerId(), a.GetBootId())
	v.labels("labels", a.GetLabels())
	if n := a.GetSlots(); n < 1 || n > fsm.MaxSlots {
		v.add("slots", "got %d, want 1 to %d", n, fsm.MaxSlots)
	}
	h := leader.Hello{
		Kinds: v.names("kinds", a.GetKinds(), tasklimit.MaxKind), Programs: v.names("programs", a.GetPrograms(), maxProgram), Stuck: a.GetStuck(), Steps: a.GetSteps(), Blobs: a.GetBlobs(),
		Worker: a.GetWorkerId(), Boot: a.GetBootId(), Queues: v.queueWeights(a.GetQueues()),
		Labels: a.GetLabels(), Slots: int(a.GetSlots()), TTL: time.Duration(v.duration("ttl", a.GetTtl(), minTTL, maxTTL)),
		Has: v.amounts("has", a.GetHas()), Withheld: int(min(a.GetWithheld(), fsm.MaxSlots)),
		Held: a.GetHeld(), ExitWhenDone: a.GetExitWhenDone(), Host: a.GetHost(), PID: a.GetPid(), Version: a.GetVersion(),
	}
	v.text("host", h.Host, maxLabel)
	v.text("version", h.Version, maxLabel)
	return h, v.err()
}

// receive passes the worker's messages to the node until the worker's goodbye, which is
// noted in goodbye first. All are read into the same message.
func (s *Server) receive(ctx context.Context, stream workStream, ws *leader.Stream, goodbye *atomic.Bool) error {
	m := new(taskraftv1.WorkerMessage)
	for {
		if err := stream.RecvMsg(m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if h := m.GetHeartbeat(); h != nil {
			ws.Heartbeat(h.GetSeq(), int(h.GetHeldCount()), h.GetHeldHash())
		}
		if len(m.GetProgress())+len(m.GetOutput()) > 0 {
			output, _ := liveOutput(m.GetOutput()) // readers see a gap where a chunk was invalid
			ws.AddLive(liveProgress(m.GetProgress()), output)
		}
		if running := m.GetRunning(); running != nil {
			ws.SetRunningSteps(stepReports(running))
		}
		if m.Withheld != nil { // before the reports, whose slots would be filled at once
			ws.Withhold(int(min(m.GetWithheld(), fsm.MaxSlots)))
		}
		if err := s.report(ctx, m, ws); err != nil {
			return err
		}
		if m.GetStuck() != nil {
			if err := ws.Stuck(ctx, m.GetStuck().GetFences()); err != nil {
				return s.statusOf(err)
			}
		}
		if m.GetDraining() {
			if err := ws.Drain(ctx); err != nil {
				return s.statusOf(err)
			}
		}
		if m.GetGoodbye() {
			goodbye.Store(true)
			if err := ws.Goodbye(ctx); err != nil {
				return s.statusOf(err)
			}
			return nil
		}
	}
}

// report offers one message's results.
func (s *Server) report(ctx context.Context, m *taskraftv1.WorkerMessage, ws *leader.Stream) error {
	if len(m.GetCompletions())+len(m.GetFailures())+len(m.GetReleases()) == 0 {
		return nil
	}
	ctx = withPresentToken(ctx)
	all := make([]fsmpb.Completion, len(m.GetCompletions()))
	done := make([]*fsmpb.Completion, 0, len(all))
	failed := make([]*fsmpb.Failure, 0, len(m.GetFailures()))
	for i, c := range m.GetCompletions() {
		err := s.completion(s.node.FeatureLevel, &all[i], c)
		if err == nil {
			err = s.mayFollow(ctx, c)
		}
		if bad, ok := errors.AsType[followUpError](err); ok {
			var f *fsmpb.Failure
			if f, err = s.failureFor(c, bad); err == nil {
				failed = append(failed, f)
				continue
			}
		}
		if err != nil {
			return err
		}
		s.finishSpecs(all[i].FollowUp...)
		done = append(done, &all[i])
	}
	back := make([]*fsmpb.Handback, 0, len(m.GetReleases()))
	add := func(end attemptEnd, err error) error {
		if end.failed != nil {
			failed = append(failed, end.failed)
		}
		if end.back != nil {
			back = append(back, end.back)
		}
		return err
	}
	for _, f := range m.GetFailures() {
		if err := add(s.failedAttempt(ctx, f)); err != nil {
			return err
		}
	}
	for _, r := range m.GetReleases() {
		if err := add(s.releasedAttempt(ctx, r)); err != nil {
			return err
		}
	}
	if err := ws.Report(ctx, done, failed, back); err != nil {
		return s.statusOf(err)
	}
	return nil
}

// send writes whatever is ready until the stream ends or leadership moves.
func (s *Server) send(ctx context.Context, stream workStream, ws *leader.Stream) error {
	at := ws.Attached()
	err := stream.Send(&taskraftv1.MasterMessage{Attached: &taskraftv1.Attached{
		Session: at.Session, Ttl: durationpb.New(at.TTL), HeartbeatEvery: durationpb.New(at.HeartbeatEvery),
		Position: s.position(s.node.Position()),
	}})
	if err != nil {
		return err
	}
	var buf messageBuffer
	for {
		delivery, err := ws.Next(ctx)
		if err != nil {
			return s.statusOf(err)
		}
		for n := spread(delivery.Assignments); n < len(delivery.Assignments); n = spread(delivery.Assignments) {
			some := leader.Delivery{Assignments: delivery.Assignments[:n]}
			if err := stream.Send(s.message(&some, &buf)); err != nil {
				return err
			}
			delivery.Assignments = delivery.Assignments[n:]
		}
		if err := stream.Send(s.message(delivery, &buf)); err != nil {
			return err
		}
		if delivery.Moved != nil {
			return s.notLeader(*delivery.Moved)
		}
	}
}

// spread returns how many of the tasks go into one message.
func spread(tasks []*fsm.Task) int {
	size := 0
	for i, t := range tasks {
		size += len(t.Payload) + t.Steps().Size() + stepOverhead*t.Steps().Len()
		if t.Extras != nil {
			for _, label := range t.Extras.Labels {
				size += len(label.Key) + len(label.Value)
			}
		}
		if i == maxSpread || (i > 0 && size > maxSpreadBytes) {
			return i
		}
	}
	return len(tasks)
}

func handback(task, fence uint64) *fsmpb.Handback { return &fsmpb.Handback{Task: task, Fence: fence} }

// outcomeReplies converts the outcomes for a worker, into as many empty replies.
func outcomeReplies(all []taskraftv1.OutcomeReply, in []leader.TaskOutcome) []*taskraftv1.OutcomeReply {
	if len(in) == 0 {
		return nil
	}
	out := make([]*taskraftv1.OutcomeReply, len(in))
	for i, o := range in {
		r := &all[i]
		r.Task, r.Fence, r.Outcome = o.Task, o.Fence, outcome(o.Outcome)
		out[i] = r
	}
	return out
}

// messageBuffer is the memory in which the messages of a stream are made, one after the
// other: once sent a message is encoded, and the server does not use it any more.
type messageBuffer struct {
	assignments slab.Slab[taskraftv1.Assignment]
	outcomes    slab.Slab[taskraftv1.OutcomeReply]
}

// message returns the next message for a worker, valid until the next call with r.
func (s *Server) message(b *leader.Delivery, r *messageBuffer) *taskraftv1.MasterMessage {
	r.assignments.Reset()
	r.outcomes.Reset()
	m := &taskraftv1.MasterMessage{
		NoMoreTasks: b.NoMoreTasks,
		Assignments: s.assignments(r.assignments.Take(len(b.Assignments)), b.Assignments, s.node.Now()),
		Outcomes:    outcomeReplies(r.outcomes.Take(len(b.Outcomes)), b.Outcomes),
	}
	if len(b.Aborts) > 0 {
		m.Aborts = aborts(b.Aborts)
	}
	if b.HeartbeatSeq > 0 {
		m.Heartbeat = &taskraftv1.HeartbeatAck{Seq: b.HeartbeatSeq, Position: s.position(s.node.Position()), AttachAgain: b.AttachAgain}
	}
	if b.Moved != nil {
		m.Moved = s.leaderInfo(*b.Moved)
	}
	return m
}
