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

// History is the exported history of a workflow, and the input of [Replay]. Package tasktest loads
// one from a file or from a cluster.
type History struct {
	Task *taskraftv1.Task // the task, including its payload and the results of its steps
	// Inputs holds the task's inputs, if its handler reads them, and the child tasks whose results
	// Task omits.
	Inputs []*taskraftv1.Input
}

// ReplayReport describes what a handler would do with a [History].
type ReplayReport struct {
	Outcome ReplayOutcome
	Result  Result // set if Outcome is ReplayReturned
	Error   string // set if Outcome is ReplayFailed

	WouldRun     []string // the steps whose functions the handler would call
	WouldWait    []string // the sleeps, signals and child tasks that the handler would start
	WouldPublish []string // the names under which the handler would publish new values
	// Unused lists the recorded steps, sleeps and child tasks that the handler did not reach, and
	// the signals and requests that earlier runs received but this run did not wait for.
	//
	// Steps inside other steps are omitted, unless an earlier version of this package recorded
	// them. Waits inside steps are listed, because a history does not show where a wait was
	// started.
	Unused []string
	// Disagreements describes the requests whose recorded outcomes the handler contradicts, or
	// whose rejections it has not repeated. It includes those about which a worker only warns.
	Disagreements []string
}

// ReplayOutcome describes how a replay finished.
type ReplayOutcome string

// The outcomes of a replay.
const (
	ReplayPending   ReplayOutcome = "pending" // the handler reached a new step or an unfinished wait
	ReplayReturned  ReplayOutcome = "returned"
	ReplayRestarted ReplayOutcome = "restarted"
	ReplayFailed    ReplayOutcome = "failed"
	// ReplayCompensated means that the task was cancelled, and has no compensation left to run.
	ReplayCompensated ReplayOutcome = "compensated"
)

// Replay runs handler against the history of a workflow, so that you can test new code before you
// deploy it. The handler runs as it would in a worker, but Replay needs no master, calls no step
// functions, submits no child tasks and publishes nothing. Code outside steps does run.
//
// Replay returns an error if the history is incomplete or ctx is done. A failure of the handler is
// part of the report instead.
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
	recorder := &stepRecorder{w: w, workerCtx: workerCtx, graceCtx: workerCtx, masters: masters, replay: masters}
	recorder.level.Store(feature.Floor)
	base := context.WithValue(workerCtx, stepRecorderKey{}, recorder)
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
		return masters.buildReplayReport(r, a.workflow.Load()), nil
	case <-ctx.Done():
		return ReplayReport{}, fmt.Errorf("replay task %d: %w", history.Task.GetId(), context.Cause(ctx))
	}
}

// toAssignment builds the assignment that a worker would receive to continue the task.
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
		Schedule: t.GetSchedule(), FireTime: t.GetFireTime(), Waits: t.GetWaits(), PayloadBlob: spec.GetPayloadBlob(), RequestId: spec.GetRequestId(),
	}
	for _, s := range t.GetSteps() {
		switch s.GetKind() {
		// The export does not say how many calls of Publish led to this value. Use the value's
		// version instead, which is at least that number.
		case taskraftv1.StepKind_STEP_VALUE:
			a.Published = append(a.Published, &taskraftv1.Published{Name: s.GetName(), Count: s.GetIndex(), Position: uint32(len(a.Steps))})
			continue
		case taskraftv1.StepKind_STEP_ANSWER:
			continue
		case taskraftv1.StepKind_STEP_RESTART:
			a.Payload = s.GetResult()
			a.ContentType = s.GetContentType()
			a.PayloadBlob = s.GetResultBlob()
		}
		a.Steps = append(a.Steps, s)
	}
	return a, h.checkComplete(a)
}

// checkComplete returns an error if the export lacks a payload or a result, which the handler would
// mistake for an empty value.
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

// simulateStep replaces a step's function during a [Replay]. It behaves like a wait that never
// finishes, so that the handler's other goroutines can continue.
func (wf *workflowRun) simulateStep(ctx context.Context, name string) error {
	id := stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}
	if err := wf.checkStepType(ctx, id, 0); err != nil {
		return err
	}
	return wf.suspendFor(ctx, id.toPark())
}

// unusedSteps returns the names of the recorded steps, sleeps, child tasks and signals that the
// handler has not used.
func (wf *workflowRun) unusedSteps(sealer Sealer) (names []string) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	for _, s := range wf.history.steps {
		if wf.isUnused(s.GetKind(), s.GetName()) && !isNestedStep(s, sealer) {
			names = append(names, s.GetName())
		}
	}
	for _, w := range wf.history.waits {
		if wf.isUnused(w.GetKind(), w.GetName()) {
			names = append(names, w.GetName())
		}
	}
	listed := make(map[string]bool)
	return slices.DeleteFunc(append(names, wf.unusedSignals()...), func(name string) bool {
		repeated := listed[name]
		listed[name] = true
		return repeated
	})
}

// isUnused reports whether the handler never reached a recorded step, sleep or child task. It
// returns false for other kinds of steps, and for the steps that the SDK adds by itself. The caller
// must hold wf.mu.
func (wf *workflowRun) isUnused(kind taskraftv1.StepKind, name string) bool {
	switch kind {
	case taskraftv1.StepKind_STEP_FAILURE:
		kind = taskraftv1.StepKind_STEP_RUN
	case taskraftv1.StepKind_STEP_RUN, taskraftv1.StepKind_STEP_SLEEP, taskraftv1.StepKind_STEP_CALL:
	default:
		return false
	}
	_, claimed := wf.claimed[stepID{kind: kind, name: name}]
	return !claimed && !markerSuffix.MatchString(name)
}

// isNestedStep reports whether a step was recorded inside another step. It needs the sealer because
// the content type of an encrypted result is inside the ciphertext.
func isNestedStep(s *taskraftv1.Step, sealer Sealer) bool {
	if s.GetKind() != taskraftv1.StepKind_STEP_RUN {
		return s.GetContentType() == nestedStepContentType
	}
	result, err := sealer.OpenStep(Result{Data: s.GetResult(), ContentType: s.GetContentType()})
	return err == nil && result.ContentType == nestedStepContentType
}
