package worker

import (
	"context"
	"fmt"
	"strconv"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// CallError reports that a child task did not succeed. Later attempts get the same error, until the
// calling task is retried manually.
type CallError struct {
	Task uint64
	Text string // the child task's state and the reason
}

func (e *CallError) Error() string { return fmt.Sprintf("task %d is %s", e.Task, e.Text) }

// CallTask submits a child task and waits for its result without occupying a slot. The child is
// submitted exactly once, even across crashes, and is cancelled if the calling task finishes first.
// If the child does not succeed, the error is a [*CallError].
// Definition.Call in package task is the typed form.
func CallTask(ctx context.Context, name string, t *taskraftv1.TaskSpec) (Result, error) {
	return StartTask(ctx, name, t).Get(ctx)
}

// StartTask is like [CallTask], but returns a [Future] instead of waiting. The child task is
// submitted when the handler next runs a step or is suspended.
func StartTask(ctx context.Context, name string, t *taskraftv1.TaskSpec) *Future[Result] {
	return startCalls(ctx, name, []*taskraftv1.Park{{Name: name, Call: t}})[0]
}

// StartTasks starts a child task for each element of tasks (a fan-out). At most limit of them run
// concurrently, and 0 means no limit. The calls are named name/0, name/1 and so on. The calling
// task is woken only when all of the children have finished, so wait for the futures with [All].
//
// A replay may pass the tasks in a different order, because results are matched to tasks by kind
// and payload. Definition.FanOut in package task is the typed form.
func StartTasks(ctx context.Context, name string, tasks []*taskraftv1.TaskSpec, limit int) []*Future[Result] {
	_, err := ensureRun(ctx)
	if err == nil && limit < 0 {
		err = Permanent(fmt.Errorf("the limit of fan-out %q is %d, want 0 or more", name, limit))
	}
	if err != nil {
		return failedFutures(len(tasks), err)
	}
	parks := make([]*taskraftv1.Park, len(tasks))
	for i, t := range tasks {
		parks[i] = &taskraftv1.Park{Name: fanOutName(name, i), Call: t, Group: name, Limit: uint32(min(limit, len(tasks)))}
	}
	return startCalls(ctx, name, parks)
}

func fanOutName(group string, i int) string { return group + "/" + strconv.Itoa(i) }

type noInheritKey struct{}

// WithoutInheritance returns a copy of ctx. Child tasks that are started with it do not inherit the
// calling task's priority, labels and trace.
func WithoutInheritance(ctx context.Context) context.Context {
	return context.WithValue(ctx, noInheritKey{}, true)
}

type cancelSignalKey struct{}

// WithCancelSignal returns a copy of ctx that gives child tasks a chance to clean up. If the
// calling task finishes first or cancels the call, a child that has already started receives the
// signal called name instead of being cancelled.
func WithCancelSignal(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, cancelSignalKey{}, name)
}

func failedFutures(n int, err error) []*Future[Result] {
	futures := make([]*Future[Result], n)
	for i := range futures {
		futures[i] = FailedFuture[Result](err)
	}
	return futures
}

// startCalls starts child tasks, and returns a future for each. Each element of parks describes the
// wait for one child. If any of them is invalid, startCalls starts none, and every future fails
// with that error.
func startCalls(ctx context.Context, name string, parks []*taskraftv1.Park) []*Future[Result] {
	wf, err := ensureRun(ctx)
	inputs := make([][]byte, len(parks)) // the payloads before encryption
	for i := 0; i < len(parks) && err == nil; i++ {
		inputs[i] = parks[i].GetCall().GetPayload()
		err = prepareCall(ctx, parks[i])
	}
	if err == nil {
		err = wf.claimCalls(parks)
	}
	for i := 0; i < len(parks) && err == nil; i++ {
		err = wf.checkCallAgainstHistory(ctx, parks[i], inputs[i])
	}
	if err == nil {
		err = wf.queueWaits(ctx, name, parks...)
	}
	if err != nil {
		return failedFutures(len(parks), err)
	}
	sealer := sealerFrom(ctx)
	futures := make([]*Future[Result], len(parks))
	for i, p := range parks {
		futures[i] = Then(wf.newFuture(p), func(ctx context.Context, done *taskraftv1.Step) (res Result, err error) {
			b, err := wf.callingBranch(ctx)
			if err != nil {
				return Result{}, err
			}
			err = b.keepTurn(ctx, func(ctx context.Context) error {
				result, err := wf.childResult(ctx, done)
				if err == nil {
					res, err = sealer.OpenCall(p.GetCall(), result)
				}
				return err
			})
			return res, err
		})
	}
	return futures
}

// prepareCall fills in and validates p, the wait for a child task. It also seals the payload and
// computes its digest.
func prepareCall(ctx context.Context, p *taskraftv1.Park) (err error) {
	p.Kind, p.NoInherit = taskraftv1.StepKind_STEP_CALL, ctx.Value(noInheritKey{}) != nil
	p.CancelSignal, _ = ctx.Value(cancelSignalKey{}).(string)
	if p.CancelSignal != "" {
		if err := checkStepName(p.CancelSignal); err != nil {
			return err
		}
	}
	if p.Call == nil {
		p.Call = new(taskraftv1.TaskSpec)
	}
	name := "call " + strconv.Quote(p.GetName())
	if p.Call, err = sealerFrom(ctx).SealCall(p.GetCall()); err != nil {
		return Permanent(fmt.Errorf("%s: %w", name, err))
	}
	if _, err := checkCall(ctx, name, p.GetCall()); err != nil {
		return err
	}
	p.InputDigest = inputDigest(p.GetCall())
	return checkStepName(p.GetName())
}

// checkCallAgainstHistory compares the input of a child task with the input that the history
// records under its name. Unless the child has already finished, it also checks that the child's
// queue is in the same cluster. p must already have its name in the history, which claimCalls
// assigns.
func (wf *workflowRun) checkCallAgainstHistory(ctx context.Context, p *taskraftv1.Park, input []byte) error {
	if err := wf.checkInput(ctx, p, input); err != nil {
		return err
	}
	wf.mu.Lock()
	done, _ := wf.history.find(parkID(p))
	wf.mu.Unlock()
	if done != nil {
		return nil
	}
	return recorderFrom(ctx).w.checkSameCluster(p.GetCall())
}

// childResult returns the result of a finished child task, or its CallError.
func (wf *workflowRun) childResult(ctx context.Context, done *taskraftv1.Step) (Result, error) {
	if !done.GetOmitted() {
		if done.GetError() != "" {
			return Result{}, &CallError{Task: done.GetTask(), Text: done.GetError()}
		}
		return Result{Data: done.GetResult(), ContentType: done.GetContentType()}, nil
	}
	child, err := wf.fetchOmitted(ctx, done)
	switch {
	case err != nil:
		return Result{}, err
	case child.GetUnavailable() != "":
		return Result{}, Permanent(fmt.Errorf("read the result of call %q: task %d is %s", done.GetName(), done.GetTask(), child.GetUnavailable()))
	case child.GetState() != taskraftv1.TaskState_SUCCEEDED:
		reason := child.GetError()
		if reason == "" {
			reason = child.GetReason()
		}
		return Result{}, &CallError{Task: done.GetTask(), Text: child.GetState().String() + ": " + reason}
	}
	data, err := loadValue(ctx, child.GetId(), child.GetResult(), child.GetResultBlob())
	wf.mu.Lock()
	wf.childBytes += len(data)
	wf.mu.Unlock()
	return Result{Data: data, ContentType: child.GetResultContentType()}, err
}

// fetchOmitted reads a child task whose result did not fit into the history. It prefetches the next
// omitted results in the same request, because the handler is about to need them.
func (wf *workflowRun) fetchOmitted(ctx context.Context, done *taskraftv1.Step) (*taskraftv1.Input, error) {
	wf.fetchMu.Lock()
	defer wf.fetchMu.Unlock()
	if child := wf.fetched[done.GetTask()]; child != nil {
		return child, nil
	}
	ids := []uint64{done.GetTask()}
	wf.mu.Lock()
	for ; len(wf.history.omitted) > 0 && len(ids) < inputsPageSize; wf.history.omitted = wf.history.omitted[1:] {
		if id := wf.history.omitted[0]; id != ids[0] && wf.fetched[id] == nil {
			ids = append(ids, id)
		}
	}
	wf.mu.Unlock()
	for child, err := range listInputs(ctx, ids) {
		if err != nil {
			return nil, err
		}
		mapPut(&wf.fetched, child.GetId(), child)
	}
	if child := wf.fetched[done.GetTask()]; child != nil {
		return child, nil
	}
	return nil, fmt.Errorf("read the result of call %q: the masters did not return task %d", done.GetName(), done.GetTask())
}
