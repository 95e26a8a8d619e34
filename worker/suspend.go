package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// The waits in one StartWaits call, and in a report, which shares its message with others.
	maxStarts             = 1000
	maxStartBytes         = 768 << 10
	maxReportedStartBytes = maxFollowUpBytes + 1<<10
)

// waiting is the part of a history that concerns waits. All but flushing is guarded by history.mu.
type waiting struct {
	flushing sync.Mutex // held during StartWaits

	open    map[stepID]*taskraftv1.StepWait // known to the masters; nil values were started by this attempt
	starts  []*taskraftv1.Park              // not sent yet
	cancels []*taskraftv1.Park              // sent with the suspension

	deferred bool // the masters have no room for more child tasks of this attempt

	signals     map[stepID]awaitedSignal
	received    map[string]uint32 // by name: the index of the next signal
	asked       map[string]uint32 // by name: how many signals any wait has looked at, for a replay's report
	abandoned   map[string]bool   // names for which the handler has given up a wait
	nonePending map[string]bool   // names for which MayFinish has returned true
	logged      map[*taskraftv1.Step]bool

	hidden        map[string]error // steps that have failed beside a wait, whose errors an errgroup may drop
	deadlineNoted bool

	sagaErr error // what has interrupted a saga's compensations, which the next attempt continues
	// compensating counts sagas. A limit may be what has failed them, so their steps use the slack that masters leave beyond it.
	compensating int
}

// start notes sleeps, backoffs or calls for the masters, unless an earlier attempt has started them.
func (h *history) start(ctx context.Context, name string, parks ...*taskraftv1.Park) error {
	defer h.beginOperation(ctx).end()
	saga := sagaOf(ctx)
	h.mu.Lock()
	parks = slices.DeleteFunc(slices.Clone(parks), func(p *taskraftv1.Park) bool {
		done, _ := h.find(idOf(p))
		_, open := h.open[idOf(p)]
		for s := range saga.outwards {
			s.waits = append(s.waits, idOf(p))
		}
		if done == nil && p.GetCall() != nil {
			put(&h.unawaited, p.GetName(), true)
		}
		return done != nil || open || saga.closed()
	})
	var refused error
	if len(parks) > 0 {
		refused = h.admit(ctx, name)
	}
	h.mu.Unlock()
	if len(parks) == 0 || refused != nil {
		return refused
	}
	if parks[0].GetNoInherit() {
		if err := needWorkflows(ctx, "a call without inheritance"); err != nil {
			return err
		}
	}
	if err := h.reserve(ctx, name, len(parks)); err != nil {
		return err
	}
	h.mu.Lock()
	if saga.closed() { // meanwhile
		h.count -= len(parks)
	} else {
		h.starts = append(h.starts, parks...)
	}
	beside := h.running > 0
	h.mu.Unlock()
	if beside {
		return h.flush(ctx)
	}
	return nil
}

// suspendFor is a wait of the SDK itself, inside an operation, after which the handler is always replayed.
func (h *history) suspendFor(ctx context.Context, p *taskraftv1.Park) error {
	if err := h.start(ctx, p.GetName(), p); err != nil {
		return err
	}
	_, err := h.future(p).Get(ctx)
	return err
}

func (h *history) cancelPart(p *part) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p.done != nil || p.cancelled || h.admit(context.Background(), p.park.GetName()) != nil {
		return
	}
	p.cancelled = true
	id := idOf(p.park)
	h.noteAwaited(id)
	if p.signal != nil {
		put(&h.abandoned, id.name, true)
	} else if _, open := h.open[id]; open {
		h.cancels = append(h.cancels, id.park())
	} else if i := slices.Index(h.starts, p.park); i >= 0 {
		h.starts = slices.Delete(h.starts, i, i+1)
		h.count--
	}
	if p.awaited && h.waitsInAttempt() {
		h.wakeAll()
	}
}

// cancel gives up those of the waits that have not ended. Called with mu held.
func (h *history) cancel(ids ...stepID) {
	wanted := make(map[stepID]bool, len(ids))
	for _, id := range ids {
		h.noteAwaited(id)
		if id.kind == taskraftv1.StepKind_STEP_SIGNAL {
			delete(h.signals, id)
			put(&h.abandoned, id.name, true)
		} else {
			wanted[id] = true
		}
	}
	before := len(h.starts)
	h.starts = slices.DeleteFunc(h.starts, func(p *taskraftv1.Park) bool { return wanted[idOf(p)] })
	h.count -= before - len(h.starts)
	for _, p := range h.cancels {
		delete(wanted, idOf(p))
	}
	for _, id := range ids {
		if _, open := h.open[id]; open && wanted[id] {
			delete(wanted, id)
			h.cancels = append(h.cancels, id.park())
		}
	}
}

// flush starts waits while the attempt continues. Below feature level 4 they are left
// for the suspension.
func (h *history) flush(ctx context.Context) error {
	h.mu.Lock()
	nothing := len(h.starts) == 0
	h.mu.Unlock()
	if nothing {
		return nil
	}
	r, t := recorderOf(ctx), TaskOf(ctx)
	if ok, err := r.hasWorkflows(ctx); !ok {
		return err
	}
	h.flushing.Lock()
	defer h.flushing.Unlock()
	for {
		req := &taskraftv1.StartWaitsRequest{WorkerId: r.w.cfg.ID, BootId: r.w.boot, Task: t.ID, Fence: t.Fence}
		start := h.nextBatch()
		if req.Start = start; len(start) == 0 {
			return nil
		}
		if err := h.startWaits(ctx, r, req); err != nil {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.starts = append(start, h.starts...)
			return err
		}
	}
}

// nextBatch takes the waits for one StartWaits call.
func (h *history) nextBatch() (start []*taskraftv1.Park) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.deferred { // a later attempt starts them
		h.starts = slices.DeleteFunc(h.starts, func(p *taskraftv1.Park) bool { return p.GetCall() != nil })
	}
	n := fitting(h.starts, maxStartBytes)
	start, h.starts = h.starts[:n:n], h.starts[n:]
	for _, p := range start {
		put(&h.open, idOf(p), nil)
	}
	return start
}

// fitting returns how many waits fit into one message.
func fitting(parks []*taskraftv1.Park, bytes int) int {
	for i, p := range parks {
		if bytes -= proto.Size(p); i == maxStarts || i > 0 && bytes < 0 {
			return i
		}
	}
	return len(parks)
}

func (h *history) startWaits(ctx context.Context, r *recorder, req *taskraftv1.StartWaitsRequest) (err error) {
	if err := h.checkCalls(ctx, req.GetStart(), claimWait); err != nil {
		return err
	}
	if req.Start, err = storeCalls(ctx, req.GetStart()); err != nil {
		return err
	}
	var resp *taskraftv1.StartWaitsResponse
	var code codes.Code
	err = r.ask(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).StartWaits(ctx, req)
		code = status.Code(err)
		return err
	})
	if err == nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.deferred = resp.GetDeferred(); !h.deferred {
			attemptOf(ctx).progressed.Store(true)
		}
		return stepError("", resp.GetOutcome())
	}
	if err = fmt.Errorf("start waits: %w", err); code == codes.InvalidArgument || code == codes.PermissionDenied {
		return Permanent(err)
	}
	return err
}

// suspension returns the report of a dropped handler that has returned an error, which may be nil, or the error that the
// attempt ends with instead. With doubt, it asks for a second run.
func (h *history) suspension(ctx context.Context, returned error, doubt bool) (*taskraftv1.Failure, error) {
	if e, ok := errors.AsType[*parkError](returned); ok && e.restart != nil {
		return restartReport(ctx, e)
	}
	s, err := h.pendingWaits(ctx)
	if err != nil {
		return nil, err
	}
	h.logRefused(ctx)
	r, t := recorderOf(ctx), TaskOf(ctx)
	if r.recentLevel() < feature.HandlerReports {
		return h.unreportedSuspension(ctx, s)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s.Handler = new(taskraftv1.SuspendedHandler)
	switch {
	case h.secondRun:
	case doubt || h.late || watchOf(ctx).shared.Load():
		s.Handler.CutOff = true
		s.Handler.ReplayAfter = durationpb.New(secondRunDelay)
	default:
		h.onLate = func() { r.w.handlers.report(t, &taskraftv1.HandlerReport{Resume: true}) }
	}
	return &taskraftv1.Failure{Task: t.ID, Fence: t.Fence, Suspend: s}, nil
}

// unreportedSuspension is for clusters below feature.HandlerReports.
func (h *history) unreportedSuspension(ctx context.Context, s *taskraftv1.Suspend) (*taskraftv1.Failure, error) {
	t := TaskOf(ctx)
	f := &taskraftv1.Failure{Task: t.ID, Fence: t.Fence}
	h.mu.Lock()
	alone := len(h.open) == 0 && len(s.GetStart()) == 1 && plainPark(s.GetStart()[0])
	h.mu.Unlock()
	if !alone {
		ok, err := recorderOf(ctx).hasWorkflows(ctx)
		if err != nil {
			return nil, err
		}
		if ok {
			f.Suspend = s
			return f, nil
		}
	}
	if len(s.GetStart()) == 0 || !plainPark(s.GetStart()[0]) {
		return nil, needWorkflows(ctx, "waiting for a second signal of one name")
	}
	f.Park = s.GetStart()[0] // below level 4, several waits take turns
	return f, nil
}

// pendingWaits takes the waits that a suspension has to start and to cancel.
func (h *history) pendingWaits(ctx context.Context) (*taskraftv1.Suspend, error) {
	h.flushing.Lock() // a call that fails puts its waits back
	h.mu.Lock()
	h.flushing.Unlock()
	var hidden []error
	for _, name := range slices.Sorted(maps.Keys(h.hidden)) {
		hidden = append(hidden, h.hidden[name])
	}
	starts := slices.Clone(h.starts)
	h.mu.Unlock()
	if len(hidden) > 0 {
		return nil, errors.Join(hidden...)
	}
	if h.checkCalls(ctx, starts, 0) != nil {
		return nil, h.verdict()
	}
	if fitting(starts, maxReportedStartBytes) < len(starts) {
		if err := h.flush(ctx); err != nil {
			return nil, err
		}
	}
	h.mu.Lock()
	h.addSignalWaits() // after the flush: a wait that gets a new timer must be started together with its cancel
	s := &taskraftv1.Suspend{Start: h.starts, Cancel: h.cancels}
	h.starts, h.cancels, h.signals = nil, nil, nil
	h.mu.Unlock()
	var err error
	s.Start, err = storeCalls(ctx, s.GetStart())
	return s, err
}

// plainPark reports whether masters below feature.Workflows know a wait.
func plainPark(p *taskraftv1.Park) bool {
	return p.GetKind() != taskraftv1.StepKind_STEP_BACKOFF && p.GetIndex() == 0 && p.GetGroup() == "" && !p.GetNoInherit() && p.GetCancelSignal() == ""
}

// addSignalWaits starts the signal waits that the handler is suspended for, and cancels those that
// it has given up. Called with mu held.
func (h *history) addSignalWaits() {
	for _, w := range h.waits {
		id := stepID{w.GetKind(), w.GetName(), w.GetIndex()}
		if id.kind != taskraftv1.StepKind_STEP_SIGNAL || !h.abandoned[id.name] {
			continue
		}
		if s, awaited := h.signals[id]; !awaited || h.inherited(id.name, w.GetSince().AsTime(), s.made) || s.replaces(w) {
			h.cancels = append(h.cancels, id.park())
		} else {
			delete(h.signals, id)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(h.signals), func(a, b stepID) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.index, b.index))
	}) {
		if _, open := h.open[id]; !open || h.abandoned[id.name] {
			h.starts = append(h.starts, h.signals[id].park)
		}
	}
}
