package rpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/slab"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type workStream = grpc.BidiStreamingServer[taskraftv1.WorkerMessage, taskraftv1.MasterMessage]

// Limits on the assignments in one message. They let a worker start its first task while the others
// are still in transit, and keep messages from growing too large.
const (
	maxAssignmentsPerMessage     = 512
	maxAssignmentBytesPerMessage = 1 << 20 // a single task may exceed this
)

// Work serves one worker's stream. The calling goroutine sends, and a second goroutine receives.
func (s *Server) Work(stream workStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello, err := parseAttach(first.GetAttach())
	if err != nil {
		return err
	}
	hello.Blobs = hello.Blobs || clientSupportsBlobs(stream.Context())
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	ws, err := retryOnTokenChange(ctx, func() (*leader.Stream, error) {
		ws, err := s.node.Attach(ctx, hello)
		if err != nil {
			return nil, s.toStatus(err)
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
		received <- s.receiveLoop(ctx, stream, ws, &goodbye)
	}()
	err = s.sendLoop(ctx, stream, ws)
	// The worker has asked to leave. That closed its session, which stopped sendLoop, so the result
	// of receiveLoop is the one to return.
	if goodbye.Load() {
		return <-received
	}
	select {
	case err = <-received: // an invalid message, or the worker has disconnected
	// sendLoop has stopped first, because leadership moved, or the stream was replaced or broke.
	// Returning closes the stream, which stops receiveLoop.
	default:
	}
	return err
}

// parseAttach validates an Attach message and converts it to a leader.Hello.
func parseAttach(a *taskraftv1.Attach) (leader.Hello, error) {
	if a == nil {
		return leader.Hello{}, invalidFieldError("attach", "missing: it must be the first message")
	}
	var v violations
	v.checkWorkerAndBoot(a.GetWorkerId(), a.GetBootId())
	v.parseLabels("labels", a.GetLabels())
	v.checkDeclarations(a.GetApp(), a.GetSchedules())
	if n := a.GetSlots(); n < 1 || n > fsm.MaxSlots {
		v.add("slots", "got %d, want 1 to %d", n, fsm.MaxSlots)
	}
	h := leader.Hello{
		Kinds: v.checkNames("kinds", a.GetKinds(), tasklimit.MaxKind), Programs: v.checkNames("programs", a.GetPrograms(), maxProgramBytes), Stuck: a.GetStuck(), Steps: a.GetSteps(), Blobs: a.GetBlobs(),
		Worker: a.GetWorkerId(), Boot: a.GetBootId(), Queues: v.parseQueueWeights(a.GetQueues()),
		Labels: a.GetLabels(), Slots: int(a.GetSlots()), TTL: time.Duration(v.duration("ttl", a.GetTtl(), minSessionTTL, maxSessionTTL)),
		Has: v.parseResources("has", a.GetHas()), Withheld: int(min(a.GetWithheld(), fsm.MaxSlots)),
		Held: a.GetHeld(), ExitWhenDone: a.GetExitWhenDone(), Host: a.GetHost(), PID: a.GetPid(), Version: a.GetVersion(),
		App: a.GetApp(), Schedules: a.GetSchedules(), Declarations: v.parseDeclarations(a.GetApp(), a.GetDeclarations()),
		Supervises: a.GetSupervises(), Compensates: a.GetCompensates(), Limits: v.parseKindLimits(a.GetLimits()),
	}
	v.text("host", h.Host, maxLabelValueBytes)
	v.text("version", h.Version, maxLabelValueBytes)
	return h, v.err()
}

// receiveLoop passes the worker's messages to the node, until the stream closes or the worker
// announces that it is leaving (a goodbye message). In the second case it sets the goodbye flag,
// and then closes the session. It reads every message into the same WorkerMessage.
func (s *Server) receiveLoop(ctx context.Context, stream workStream, ws *leader.Stream, goodbye *atomic.Bool) error {
	m := new(taskraftv1.WorkerMessage)
	acknowledges := false
	for first := true; ; first = false {
		if err := stream.RecvMsg(m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if first {
			acknowledges = proto.Size(m) == 0
		}
		if acknowledges {
			ws.Acknowledge()
		}
		if h := m.GetHeartbeat(); h != nil {
			ws.Heartbeat(h.GetSeq(), int(h.GetHeldCount()), h.GetHeldHash())
		}
		if len(m.GetProgress())+len(m.GetOutput()) > 0 {
			output, _ := parseOutput(m.GetOutput()) // invalid chunks are dropped, and readers see a gap
			ws.AddLive(parseProgress(m.GetProgress()), output)
		}
		if running := m.GetRunning(); running != nil {
			ws.SetRunningSteps(parseRunningSteps(running))
		}
		if m.Withheld != nil { // Withhold the slots before submitting the reports. The reports free slots, which would otherwise be refilled immediately.
			ws.Withhold(int(min(m.GetWithheld(), fsm.MaxSlots)))
		}
		if err := s.submitReports(ctx, m, ws); err != nil {
			return err
		}
		if m.GetStuck() != nil {
			if err := ws.Stuck(ctx, m.GetStuck().GetFences()); err != nil {
				return s.toStatus(err)
			}
		}
		if m.GetDraining() {
			if err := ws.Drain(ctx); err != nil {
				return s.toStatus(err)
			}
		}
		if m.GetGoodbye() {
			goodbye.Store(true)
			if err := ws.Goodbye(ctx); err != nil {
				return s.toStatus(err)
			}
			return nil
		}
	}
}

// submitReports converts the completions, failures and releases of one message, and passes them to
// the node.
func (s *Server) submitReports(ctx context.Context, m *taskraftv1.WorkerMessage, ws *leader.Stream) error {
	if len(m.GetCompletions())+len(m.GetFailures())+len(m.GetReleases()) == 0 {
		return nil
	}
	ctx = withPinnedToken(ctx)
	all := make([]fsmpb.Completion, len(m.GetCompletions()))
	completions := make([]*fsmpb.Completion, 0, len(all))
	failures := make([]*fsmpb.Failure, 0, len(m.GetFailures()))
	for i, c := range m.GetCompletions() {
		err := s.parseCompletion(&all[i], c)
		if err == nil {
			err = s.authorizeFollowUps(ctx, c)
		}
		if followUpErr, ok := errors.AsType[followUpError](err); ok {
			var f *fsmpb.Failure
			if f, err = s.toPermanentFailure(c, followUpErr); err == nil {
				failures = append(failures, f)
				continue
			}
		}
		if err != nil {
			return err
		}
		s.finalizeSpecs(all[i].FollowUp...)
		completions = append(completions, &all[i])
	}
	releases := make([]*fsmpb.Handback, 0, len(m.GetReleases()))
	for _, f := range m.GetFailures() {
		failed, err := s.parseFailureReport(ctx, f)
		if err != nil {
			return err
		}
		failures = append(failures, failed)
	}
	for _, r := range m.GetReleases() {
		releases = append(releases, s.parseReleaseReport(ctx, r))
	}
	if err := ws.Report(ctx, completions, failures, releases); err != nil {
		return s.toStatus(err)
	}
	return nil
}

// sendLoop sends the node's deliveries to the worker, until the stream closes or leadership moves.
func (s *Server) sendLoop(ctx context.Context, stream workStream, ws *leader.Stream) error {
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
			return s.toStatus(err)
		}
		for n := countFitting(delivery.Assignments); n < len(delivery.Assignments); n = countFitting(delivery.Assignments) {
			part := leader.Delivery{Assignments: delivery.Assignments[:n]}
			if err := stream.Send(s.buildMessage(&part, &buf)); err != nil {
				return err
			}
			delivery.Assignments = delivery.Assignments[n:]
		}
		if err := stream.Send(s.buildMessage(delivery, &buf)); err != nil {
			return err
		}
		if delivery.Moved != nil {
			return s.notLeaderError(*delivery.Moved)
		}
	}
}

// countFitting returns how many of the leading tasks fit into one message.
func countFitting(tasks []*fsm.Task) int {
	size := 0
	for i, t := range tasks {
		size += len(t.Payload) + t.Steps().Size() + stepOverheadBytes*t.Steps().Len()
		if t.Extras != nil {
			for _, label := range t.Extras.Labels {
				size += len(label.Key) + len(label.Value)
			}
		}
		if i == maxAssignmentsPerMessage || (i > 0 && size > maxAssignmentBytesPerMessage) {
			return i
		}
	}
	return len(tasks)
}

func newRelease(task, fence uint64) *fsmpb.Handback {
	return &fsmpb.Handback{Task: task, Fence: fence}
}

// toOutcomeReplies converts outcomes for a worker. storage must hold one empty reply for each
// outcome.
func toOutcomeReplies(storage []taskraftv1.OutcomeReply, in []leader.TaskOutcome) []*taskraftv1.OutcomeReply {
	if len(in) == 0 {
		return nil
	}
	out := make([]*taskraftv1.OutcomeReply, len(in))
	for i, o := range in {
		r := &storage[i]
		r.Task = o.Task
		r.Fence = o.Fence
		r.Outcome = toAPIOutcome(o.Outcome)
		out[i] = r
	}
	return out
}

// messageBuffer is the memory that a stream reuses for each outgoing message. That is safe because
// Send encodes a message, and the server does not use it afterwards.
type messageBuffer struct {
	assignments slab.Slab[taskraftv1.Assignment]
	outcomes    slab.Slab[taskraftv1.OutcomeReply]
}

// buildMessage returns the message for a delivery. It is valid until the next call with buf.
func (s *Server) buildMessage(d *leader.Delivery, buf *messageBuffer) *taskraftv1.MasterMessage {
	buf.assignments.Reset()
	buf.outcomes.Reset()
	m := &taskraftv1.MasterMessage{
		NoMoreTasks: d.NoMoreTasks,
		Assignments: s.toSessionAssignments(buf.assignments.Take(len(d.Assignments)), d.Assignments),
		Outcomes:    toOutcomeReplies(buf.outcomes.Take(len(d.Outcomes)), d.Outcomes),
	}
	if len(d.Aborts) > 0 {
		m.Aborts = toAPIAborts(d.Aborts)
	}
	if d.HeartbeatSeq > 0 {
		m.Heartbeat = &taskraftv1.HeartbeatAck{Seq: d.HeartbeatSeq, Position: s.position(s.node.Position()), AttachAgain: d.AttachAgain}
	}
	if d.Moved != nil {
		m.Moved = s.leaderInfo(*d.Moved)
	}
	return m
}
