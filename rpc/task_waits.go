package rpc

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxWaitsPerMessage = 1000
	maxWaitDuration    = 100 * year
)

// StartWaits starts timers, signal timeouts and child tasks for a workflow, without suspending its
// running attempt.
func (s *Server) StartWaits(ctx context.Context, req *taskraftv1.StartWaitsRequest) (*taskraftv1.StartWaitsResponse, error) {
	var v violations
	v.checkWorkerAndBoot(req.GetWorkerId(), req.GetBootId())
	switch starts := len(req.GetStart()) > 0; {
	case starts && req.GetResume():
		v.add("start", "cannot be combined with resume")
	case !starts && !req.GetResume():
		v.add("start", "missing")
	}
	start := s.parseWaits(&v, "start", req.GetStart())
	if err := v.err(); err != nil {
		return nil, err
	}
	s.finalizeSpecs(fsmpb.ChildSpecs(start)...)
	outcomes, pos, err := s.proposeCheckpoint(ctx, &fsmpb.Checkpoint{
		Worker: req.GetWorkerId(), Boot: req.GetBootId(),
		Items: []*fsmpb.StepDone{{Task: req.GetTask(), Fence: req.GetFence(), Start: start, Resume: req.GetResume()}},
	})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.StartWaitsResponse{Outcome: toAPIStepOutcome(outcomes[0]), Deferred: outcomes[0] == fsm.Deferred, Position: pos}, nil
}

// isSuspension reports whether a Failure message is not a real failure, but suspends the task or
// restarts its handler.
func isSuspension(f *taskraftv1.Failure) bool {
	return f.GetPark() != nil || f.GetSuspend() != nil || f.GetRestart() != nil
}

// parseAndAuthorizeSuspension validates and converts a report that suspends a task, for a worker
// that has called this master (as opposed to a push worker, which the leader calls). If the worker
// may not submit the report's child tasks, it returns a permanent failure of the task instead.
func (s *Server) parseAndAuthorizeSuspension(ctx context.Context, f *taskraftv1.Failure) (*fsmpb.Failure, error) {
	item, err := s.parseSuspension(f)
	if call := tokenCallFrom(ctx); call != nil && err == nil {
		if err := checkSubmitRoles(call.Caller(), childSpecs(append(slices.Clip(f.GetSuspend().GetStart()), f.GetPark()))); err != nil {
			return s.permanentFailure(f, s.toStatus(err))
		}
	}
	return item, err
}

// parseSuspension validates and converts a report that suspends a task or restarts its handler.
// Most invalid reports fail the attempt instead of returning an error, because on a stream an error
// would make the worker reattach and send the same report forever.
func (s *Server) parseSuspension(f *taskraftv1.Failure) (*fsmpb.Failure, error) {
	var v violations
	item, p := new(fsmpb.Failure), f.GetPark()
	switch {
	case f.GetRestart() != nil:
		item.Restart = s.parseRestart(&v, f.GetRestart())
	case f.GetSuspend() != nil:
		item.Suspend = &fsmpb.Suspend{Start: s.parseWaits(&v, "suspend.start", f.GetSuspend().GetStart()), Cancel: s.parseCancelledWaits(&v, f.GetSuspend().GetCancel())}
		item.Suspend.Keep = v.duration("suspend.keep", f.GetSuspend().GetKeep(), 0, time.Duration(fsm.MaxKeep))
		item.Suspend.Handler = v.parseSuspendedHandler(f.GetSuspend())
	default:
		item.Park = v.parseWait("failure.park.", p)
		if err := v.err(); err != nil {
			return nil, err
		}
		item.Park.Call = s.parseChildSpec(&v, "failure.park.call", p.GetCall())
	}
	if err := v.err(); err != nil {
		return s.permanentFailure(f, err)
	}
	item.Digest = suspensionDigest(item, p)
	item.Task, item.Fence = f.GetTask(), f.GetFence()
	setCommandPrograms(item.Calls())
	// The Server that converts a push worker's reports has no node. The leader converts the start
	// times in those reports itself.
	if s.node != nil {
		s.node.ConvertStartTimes(item.Calls())
	}
	return item, nil
}

// suspensionDigest returns the digest of a report that suspends a task. The state machine stores it
// for the attempt's fencing token, to tell a repeated report from a different one.
//
// For a report with a single wait, the digest must equal the one that the previous release computes,
// because a worker may repeat its report during a rolling upgrade.
func suspensionDigest(item *fsmpb.Failure, p *taskraftv1.Park) uint64 {
	if out := item.Park; out != nil {
		sum := digestParts([]byte("park"), []byte{byte(out.Kind)}, []byte(out.Name), strconv.AppendInt(nil, out.Patience, 10))
		if p.GetCall() == nil {
			return sum
		}
		untraced := proto.CloneOf(out.Call)
		untraced.Traceparent, untraced.Tracestate = nil, ""
		return sum ^ followUpDigest(emptyResultDigest, []*fsmpb.TaskSpec{untraced})
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(item)
	if err != nil {
		panic(err) // unreachable: the decoder has checked that all strings are UTF-8
	}
	return digestParts(b)
}

func (s *Server) permanentFailure(f *taskraftv1.Failure, cause error) (*fsmpb.Failure, error) {
	return s.parseFailure(&taskraftv1.Failure{Task: f.GetTask(), Fence: f.GetFence(), Error: status.Convert(cause).Message(), Permanent: true})
}

// parseWaits validates and converts the waits that a handler starts.
func (s *Server) parseWaits(v *violations, field string, in []*taskraftv1.Park) []*fsmpb.Park {
	size := 0
	for _, p := range in {
		size += proto.Size(p)
	}
	if len(in) > maxWaitsPerMessage || size > maxBatchBytes {
		v.add(field, "got %d waits of %d bytes, want at most %d of %d bytes in one message", len(in), size, maxWaitsPerMessage, maxBatchBytes)
		return nil
	}
	out := make([]*fsmpb.Park, len(in))
	for i, p := range in {
		prefix := field + "[" + strconv.Itoa(i) + "]."
		out[i] = v.parseWait(prefix, p)
		out[i].Call = s.parseChildSpec(v, prefix+"call", p.GetCall())
	}
	return out
}

// parseWait validates and converts a workflow's wait for a timer, signal or child task. It does not
// convert the spec of the child task, for which there is parseChildSpec.
func (v *violations) parseWait(prefix string, p *taskraftv1.Park) *fsmpb.Park {
	out := &fsmpb.Park{
		Kind: toLogWaitKind(p), Name: p.GetName(), Index: p.GetIndex(), Patience: v.duration(prefix+"patience", p.GetPatience(), 0, maxWaitDuration),
		Group: p.GetGroup(), Limit: p.GetLimit(), NoInherit: p.GetNoInherit(), CancelSignal: p.GetCancelSignal(), InputDigest: p.GetInputDigest(),
	}
	v.checkStepName(prefix+"name", p.GetName())
	v.text(prefix+"group", p.GetGroup(), maxStepNameBytes)
	v.text(prefix+"cancel_signal", p.GetCancelSignal(), maxStepNameBytes)
	if p.GetLimit() > 0 && p.GetGroup() == "" {
		v.add(prefix+"limit", "given without a group")
	}
	switch fsm.StepKind(out.Kind) {
	case fsm.StepSleep, fsm.StepSignal, fsm.StepBackoff:
		if p.GetCall() != nil || p.GetGroup()+p.GetCancelSignal() != "" {
			v.add(prefix+"call", "not allowed for this kind of step")
		}
	case fsm.StepCall:
		if p.GetCall() == nil {
			v.add(prefix+"call", "missing")
		}
		if out.Patience != 0 {
			v.add(prefix+"patience", "not allowed for a call: give its task a deadline, or wait for a sleep beside it")
		}
	default:
		v.add(prefix+"kind", "got %s, want STEP_SLEEP, STEP_SIGNAL, STEP_CALL or STEP_BACKOFF", p.GetKind())
	}
	return out
}

// toLogWaitKind converts the kind of a workflow's wait from the API's enum to the log's. The API
// has a separate kind for repeated signals, which the log stores as ordinary signals. It returns 0
// for an unknown kind.
func toLogWaitKind(p *taskraftv1.Park) uint32 {
	switch kind := p.GetKind(); {
	case kind == taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
		return uint32(fsm.StepSignal)
	case kind < 0 || kind > taskraftv1.StepKind_STEP_BACKOFF:
		return 0
	default:
		return uint32(kind)
	}
}

// parseChildSpec validates and converts the spec of a child task that a workflow starts. The
// restrictions of parseSpawned apply. It returns nil if the argument in is nil.
func (s *Server) parseChildSpec(v *violations, field string, in *taskraftv1.TaskSpec) *fsmpb.TaskSpec {
	if in == nil {
		return nil
	}
	if in.GetUniqueKey()+in.GetRequestId() != "" {
		v.add(field, "a child task cannot have a unique_key or a request_id: its name in the workflow already ensures that it is submitted once")
		return nil
	}
	if name := firstCallbackOption(in); name != "" && s.isBelowLevel(v, feature.EndCallbacks) {
		v.add(field+"."+name, "%s", featureLevelMessage(feature.EndCallbacks, "a callback of a child task"))
		return nil
	}
	out := s.parseSpawned(v, field, []*taskraftv1.TaskSpec{in})
	if out[0] != nil {
		setFollowUpContexts([]*taskraftv1.TaskSpec{in}, out, traceContext{})
	}
	return out[0]
}

// parseCancelledWaits validates and converts the waits that a handler cancels.
func (s *Server) parseCancelledWaits(v *violations, in []*taskraftv1.Park) []*fsmpb.Park {
	out, size := make([]*fsmpb.Park, len(in)), 0
	for i, p := range in {
		out[i] = &fsmpb.Park{Kind: toLogWaitKind(p), Name: p.GetName(), Index: p.GetIndex()}
		out[i].LetFinish = p.GetLetFinish() && !s.isBelowLevel(v, feature.Compensations)
		size += len(p.GetName())
	}
	if len(in) > fsm.MaxSteps || size > fsm.MaxStepBytes {
		v.add("suspend.cancel", "got %d waits with names of %d bytes, which is more than a task can have", len(in), size)
	}
	return out
}

// parseRestart validates and converts a workflow's request to drop its recorded steps and start
// over with a new input (continue-as-new).
func (s *Server) parseRestart(v *violations, in *taskraftv1.Restart) *fsmpb.Restart {
	s.checkValue(v, "restart.payload", in.GetPayload(), in.GetPayloadBlob(), s.cfg.MaxPayload)
	v.text("restart.content_type", in.GetContentType(), tasklimit.MaxContentType)
	if n := len(in.GetReceived()); n > maxSignalNames {
		v.add("restart.received", "got %d names, want at most %d", n, maxSignalNames)
		return nil
	}
	out := &fsmpb.Restart{Payload: in.GetPayload(), PayloadBlob: in.GetPayloadBlob(), ContentType: in.GetContentType()}
	for _, name := range slices.Sorted(maps.Keys(in.GetReceived())) {
		v.checkStepName("restart.received", name)
		out.Received = append(out.Received, &fsmpb.Amount{Name: name, Amount: uint64(in.GetReceived()[name])})
	}
	return out
}

// childSpecs returns the spec of the child task in each of the given waits. It skips the waits that
// start no child task.
func childSpecs(waits []*taskraftv1.Park) (specs []*taskraftv1.TaskSpec) {
	for _, p := range waits {
		if p.GetCall() != nil {
			specs = append(specs, p.GetCall())
		}
	}
	return specs
}
