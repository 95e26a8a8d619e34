package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// History is an exported workflow, for [Replay]. Package tasktest reads one from a file or from a cluster.
type History struct {
	Task *taskraftv1.Task // with its payload and the results of its steps
	// Inputs has the task's inputs, if its handler reads them, and the child tasks whose results the record omits.
	Inputs []*taskraftv1.Input
}

// ReplayReport says what a handler would do with a [History].
type ReplayReport struct {
	Outcome ReplayOutcome
	Result  Result // if it has returned
	Error   string // if it has failed

	WouldRun     []string // the steps whose functions it would call
	WouldWait    []string // the sleeps, signals and child tasks that it would begin to wait for
	WouldPublish []string // the names under which it would publish new values
	// Unused has the recorded steps, sleeps and child tasks that it has not reached, and the signals and requests that were
	// received but that it has not asked for. It omits steps inside other steps, unless an earlier version of this package
	// has recorded them. A wait inside a step is listed, because a history does not show where it began.
	Unused []string
}

// ReplayOutcome is how a replay has ended.
type ReplayOutcome string

// The outcomes of a replay.
const (
	ReplayPending   ReplayOutcome = "pending" // it has reached a new step or an open wait
	ReplayReturned  ReplayOutcome = "returned"
	ReplayRestarted ReplayOutcome = "restarted"
	ReplayFailed    ReplayOutcome = "failed"
)

// Replay tests new code against the history of a workflow, before it is deployed. It runs the handler as a worker would,
// but needs no master, calls no step's function, submits no child task and publishes nothing. Code outside steps does run.
// It returns an error if the history is incomplete, or if ctx ends.
func Replay(ctx context.Context, handler Handler, history History) (ReplayReport, error) {
	assignment, err := history.toAssignment()
	if err != nil {
		return ReplayReport{}, fmt.Errorf("replay task %d: %w", history.Task.GetId(), err)
	}
	masters := &replayEnv{history: history, sealer: noopSealer{}}
	w := &worker{cfg: Config{ID: "replay", Default: handler, MaxResult: maxInlineStepBytes}, log: slog.New(slog.DiscardHandler), blobs: masters}
	w.handlerReporter = handlerReporter{w: w, wakeup: make(chan struct{}, 1)}
	workerCtx, stop := context.WithCancel(ctx)
	defer stop()
	recorder := &stepRecorder{w: w, workerCtx: workerCtx, masters: masters, replay: masters}
	recorder.level.Store(feature.Values)
	base := context.WithValue(workerCtx, recorderKey{}, recorder)
	w.table = newAttemptTable(base, w.cfg.ID, 1, w.execute)
	a := w.table.newAttempt(assignment, time.Now())
	defer a.ctx.cancelWith(nil)

	done := make(chan report, 1)
	go func() {
		r := report{fail: &taskraftv1.Failure{Error: "the handler has called runtime.Goexit"}}
		defer func() { done <- r }()
		r = w.execute(a)
	}()
	select {
	case r := <-done:
		return masters.buildReplayReport(r), nil
	case <-ctx.Done():
		return ReplayReport{}, fmt.Errorf("replay task %d: %w", history.Task.GetId(), context.Cause(ctx))
	}
}

// toAssignment returns what a worker would get to continue the task.
func (h History) toAssignment() (*taskraftv1.Assignment, error) {
	t := proto.CloneOf(h.Task)
	spec := t.GetSpec()
	switch {
	case spec == nil:
		return nil, errors.New("the history is not the record of a task")
	case t.GetPayloadRemoved():
		return nil, errors.New("it was archived without its payload and steps")
	case t.GetSummary() != "":
		return nil, errors.New("this is a row of a list, without results: export the task with taskraft task get")
	}
	a := &taskraftv1.Assignment{
		Task: t.GetId(), Fence: 1, Queue: spec.GetQueue(), Kind: spec.GetKind(), Payload: spec.GetPayload(), ContentType: spec.GetContentType(),
		Attempt: t.GetAttempts() + 1, MaxAttempts: uint32(spec.GetMaxAttempts()), SubmitTime: t.GetSubmitTime(), Labels: spec.GetLabels(),
		Schedule: t.GetSchedule(), FireTime: t.GetFireTime(), Waits: t.GetWaits(), PayloadBlob: spec.GetPayloadBlob(),
	}
	for _, s := range t.GetSteps() {
		switch s.GetKind() {
		case taskraftv1.StepKind_STEP_VALUE: // a record lacks the number of the call, which is at most the version
			a.Published = append(a.Published, &taskraftv1.Published{Name: s.GetName(), Count: s.GetIndex(), Position: uint32(len(a.Steps))})
			continue
		case taskraftv1.StepKind_STEP_ANSWER:
			continue
		case taskraftv1.StepKind_STEP_RESTART:
			a.Payload, a.ContentType, a.PayloadBlob = s.GetResult(), s.GetContentType(), s.GetResultBlob()
		}
		a.Steps = append(a.Steps, s)
	}
	return a, h.checkComplete(a)
}

// checkComplete names what a record lacks, which a handler would take for an empty value.
func (h History) checkComplete(a *taskraftv1.Assignment) error {
	const missingBlobFormat = "the export lacks a large value (%s): read the history with tasktest.LoadHistory"
	if a.GetPayloadBlob() != "" && len(a.GetPayload()) == 0 {
		return fmt.Errorf(missingBlobFormat, "the payload")
	}
	withResults := false
	for _, s := range a.GetSteps() {
		hasChild := func(in *taskraftv1.Input) bool { return in.GetId() == s.GetTask() }
		switch {
		case s.GetOmitted() && slices.ContainsFunc(h.Inputs, hasChild):
		case s.GetOmitted(), s.GetResultBlob() != "" && len(s.GetResult()) == 0:
			return fmt.Errorf(missingBlobFormat, fmt.Sprintf("the result of %q", s.GetName()))
		case s.GetContentType() == "application/json" && len(s.GetResult()) == 0 && s.GetKind() == taskraftv1.StepKind_STEP_RUN:
			return fmt.Errorf("the export lacks the result of step %q: use taskraft task get, with a token that has the role read", s.GetName())
		}
		withResults = withResults || (s.GetContentType() != "" && !s.GetUnreceived())
	}
	needsResults := slices.ContainsFunc(a.GetSteps(), func(s *taskraftv1.Step) bool { return s.GetKind() != taskraftv1.StepKind_STEP_SLEEP })
	if h.Task.GetState() == taskraftv1.TaskState_SUCCEEDED && needsResults && !withResults {
		return errors.New("its success has dropped the results of its steps: set --keep-steps on its queue, or export an unfinished task")
	}
	return nil
}

// simulateStep stands in for a step's function in a [Replay]. Like a wait that does not end, it lets other branches continue.
func (h *history) simulateStep(ctx context.Context, name string) error {
	id := stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}
	if err := h.checkStepType(ctx, id, 0); err != nil {
		return err
	}
	return h.suspendFor(ctx, id.toPark())
}

// unusedSteps returns the names of the recorded steps, sleeps, child tasks and signals that the handler has not asked for.
func (h *history) unusedSteps(sealer Sealer) (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.steps {
		if h.isUnused(s.GetKind(), s.GetName()) && !wasNested(s, sealer) {
			names = append(names, s.GetName())
		}
	}
	for _, w := range h.waits {
		if h.isUnused(w.GetKind(), w.GetName()) {
			names = append(names, w.GetName())
		}
	}
	listed := make(map[string]bool)
	return slices.DeleteFunc(append(names, h.unusedSignals()...), func(name string) bool {
		repeated := listed[name]
		listed[name] = true
		return repeated
	})
}

// isUnused reports whether the handler has not asked for a step, a sleep or a child task. Called with mu held.
func (h *history) isUnused(kind taskraftv1.StepKind, name string) bool {
	switch kind {
	case taskraftv1.StepKind_STEP_FAILURE:
		kind = taskraftv1.StepKind_STEP_RUN
	case taskraftv1.StepKind_STEP_RUN, taskraftv1.StepKind_STEP_SLEEP, taskraftv1.StepKind_STEP_CALL:
	default:
		return false
	}
	_, claimed := h.claimed[stepID{kind: kind, name: name}]
	return !claimed && !markerSuffix.MatchString(name)
}

// wasNested reports whether a step was recorded inside another step. An encrypted result contains its content type.
func wasNested(s *taskraftv1.Step, sealer Sealer) bool {
	if s.GetKind() != taskraftv1.StepKind_STEP_RUN {
		return s.GetContentType() == nestedStepContentType
	}
	result, err := sealer.OpenStep(Result{Data: s.GetResult(), ContentType: s.GetContentType()})
	return err == nil && result.ContentType == nestedStepContentType
}
