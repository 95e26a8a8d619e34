package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Saga undoes the earlier steps of a workflow when a later one fails permanently (compensation):
//
//	ctx, saga := worker.NewSaga(ctx, "order")
//	defer func() { err = saga.Finish(err) }()
//	payment, err := worker.StepWith(ctx, "charge", policy, charge)
//	if err != nil {
//		return err
//	}
//	saga.OnFailure("refund", func(ctx context.Context) error { return refund(ctx, payment) })
type Saga struct {
	ctx      context.Context // around the saga
	history  *history
	err      error // why it could not be started
	outer    *Saga
	marker   string
	recorded *taskraftv1.Step // the marker, if an earlier attempt began to compensate
	running  sync.WaitGroup

	// Guarded by history.mu. They include what belongs to unfinished inner sagas.
	stopped bool
	misuse  error // of OnFailure, which fails the saga
	undos   []*undo
	steps   []string
	waits   []stepID
}

type undo struct {
	name string
	do   func(context.Context) error
}

type sagaKey struct{}

// NewSaga begins a saga. The steps and waits that use the returned context belong to it. Like a
// step's name, its name must be unique within the task.
func NewSaga(ctx context.Context, name string) (context.Context, *Saga) {
	s := &Saga{ctx: ctx, outer: sagaOf(ctx), marker: markerName(name, "compensating")}
	if s.history, s.err = historyOf(ctx); s.err == nil {
		s.err = checkStepName(name)
	}
	if s.err == nil { // else a retry could continue after the compensations
		s.err = needWorkflows(ctx, "a saga")
	}
	if s.err == nil {
		s.recorded, s.err = s.history.take(stepID{kind: taskraftv1.StepKind_STEP_RUN, name: s.marker})
	}
	s.stopped = s.recorded != nil || s.err != nil
	return context.WithValue(ctx, sagaKey{}, s), s
}

// sagaOf returns the innermost saga of a context, or nil.
func sagaOf(ctx context.Context) *Saga {
	s, _ := ctx.Value(sagaKey{}).(*Saga)
	return s
}

// outwards yields s, which may be nil, and the sagas around it.
func (s *Saga) outwards(yield func(*Saga) bool) {
	for s != nil && yield(s) {
		s = s.outer
	}
}

// closed reports whether no step or wait may start in s. Called with history.mu held.
func (s *Saga) closed() bool {
	return s != nil && (s.stopped || s.outer.closed())
}

// enter has the sagas of a context wait for a step, until leave is called.
func (h *history) enter(ctx context.Context, name string) (leave func()) {
	inner := sagaOf(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range inner.outwards {
		s.steps = append(s.steps, name)
	}
	if inner == nil || inner.closed() {
		return func() {}
	}
	for s := range inner.outwards {
		s.running.Add(1)
	}
	return func() {
		for s := range inner.outwards {
			s.running.Done()
		}
	}
}

// OnFailure adds a compensation, which runs as a step with this name. If the attempt has used the
// name for a step or another compensation, the saga fails, and runs this one under a numbered name.
func (s *Saga) OnFailure(name string, do func(context.Context) error) {
	if s.err != nil {
		return
	}
	h := s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	uses := h.undoNames[name] + 1
	if h.used[stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}] {
		uses = max(uses, 2)
	}
	put(&h.undoNames, name, uses)
	u := &undo{name, do}
	if uses > 1 {
		u.name = markerName(name, strconv.Itoa(uses))
		s.stopped, s.misuse = true, Permanent(fmt.Errorf("the name of compensation %q is used twice in one attempt", name))
	}
	for s := range s.outwards {
		s.undos = append(s.undos, u)
	}
}

// Finish takes the handler's error, and returns the error for the handler to return. Wait for the
// saga's goroutines first, so that they have added their compensations.
//
// If err is final, Finish runs the compensations in reverse order and returns err as [Permanent].
// Final errors are permanent errors, including a [*StepError], a [*CallError] and [ErrNotInTime].
// Any other error is returned unchanged: a suspension, a shutdown, or a failure that will be retried.
//
// Before the first compensation, the saga's running steps end, and its waits and child tasks are
// cancelled. From then on it starts no other step or wait, even after a manual retry.
//
// If a compensation fails, the attempt fails, whatever the handler returns, and the next one continues
// with that compensation. A compensation that fails permanently does not keep the others from running.
// Only the end of the attempt cancels a compensation's context.
func (s *Saga) Finish(err error) error {
	if s.err != nil {
		return s.err
	}
	cause := s.cause(err)
	if cause == nil {
		if err == nil {
			s.forget(s.pending()...)
		}
		return err
	}
	if why := context.Cause(lifeOf(s.ctx)); why != nil { // the next attempt decides
		return why
	}
	ctx, release := untilAttemptEnds(s.ctx)
	defer release()
	err = s.compensate(ctx, cause)
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	if !IsPermanent(err) && !s.outer.closed() { // else the outer saga takes over
		s.history.sagaErr = err
	}
	return err
}

// untilAttemptEnds returns a context with the values of ctx, which only the attempt's end cancels.
func untilAttemptEnds(ctx context.Context) (context.Context, func()) {
	attempt := lifeOf(ctx)
	if ctx.Done() == attempt.Done() {
		return ctx, func() {}
	}
	out, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(attempt, func() { cancel(context.Cause(attempt)) })
	return out, func() {
		stop()
		cancel(nil)
	}
}

// compensate returns a permanent error once the compensations have run.
func (s *Saga) compensate(ctx context.Context, cause error) error {
	count := func(n int) {
		s.history.mu.Lock()
		defer s.history.mu.Unlock()
		s.history.compensating += n
		if n > 0 && s.history.dropped {
			s.history.allow(currentGoroutine())
		}
	}
	count(1)
	defer count(-1)
	if failed := s.stop(ctx, cause); failed != nil {
		return failed
	}
	for _, u := range slices.Backward(s.pending()) {
		s.history.mu.Lock()
		s.history.unrecorded = nil // a failed saga does not continue
		s.history.mu.Unlock()
		_, failed := Step(ctx, u.name, func(ctx context.Context) (any, error) { return nil, u.do(ctx) })
		if failed != nil && !IsPermanent(failed) {
			return failed
		}
		s.forget(u)
		cause = errors.Join(cause, failed)
	}
	return Permanent(cause)
}

// cause returns the error for which the saga compensates, or nil.
func (s *Saga) cause(err error) error {
	s.history.mu.Lock()
	if s.misuse != nil {
		err = s.misuse
	}
	suspended := s.misuse == nil && s.history.meansSuspension(err)
	s.history.mu.Unlock()
	if suspended {
		err = s.hiddenFailure()
	} else if _, childFailed := errors.AsType[*CallError](err); !IsPermanent(err) && !childFailed && !errors.Is(err, ErrNotInTime) {
		err = nil
	}
	if err != nil && s.hasUnrecorded(err) { // of a step's own error, a replay has only the text
		err = errors.New(err.Error())
	}
	if s.recorded == nil {
		return err
	}
	text, unreadable := readStep[string](s.marker, Result{Data: s.recorded.GetResult()}, nil)
	if unreadable != nil || err != nil && trim(err.Error(), maxError) == text {
		return errors.Join(err, unreadable)
	}
	return errors.New(text)
}

// hasUnrecorded reports whether err has the permanent error of one of the saga's steps without a policy.
func (s *Saga) hasUnrecorded(err error) bool {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	return slices.ContainsFunc(s.steps, func(name string) bool {
		text, failed := s.history.permanent[name]
		return failed && strings.Contains(err.Error(), text)
	})
}

// hiddenFailure returns a permanent error that an errgroup has dropped in favour of an ErrParked.
func (s *Saga) hiddenFailure() error {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	for _, name := range s.steps {
		if err := s.history.hidden[name]; IsPermanent(err) {
			return err
		}
	}
	return nil
}

func (s *Saga) pending() []*undo {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	return slices.Clone(s.undos)
}

// forget drops compensations that have run, or are not needed.
func (s *Saga) forget(undos ...*undo) {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	for s := range s.outwards {
		s.undos = slices.DeleteFunc(s.undos, func(u *undo) bool { return slices.Contains(undos, u) })
	}
}

// stop ends the saga's other branches, and records that it is compensating.
func (s *Saga) stop(ctx context.Context, cause error) error {
	h := s.history
	op := h.beginOperation(ctx)
	defer op.end()
	ctx = op.enter(ctx)
	h.mu.Lock()
	s.stopped = true
	h.wakeAll()
	h.mu.Unlock()
	s.running.Wait()
	h.mu.Lock()
	h.cancel(s.waits...)
	for _, name := range s.steps {
		delete(h.hidden, name)
	}
	h.mu.Unlock()
	if err := h.recordPermanent(ctx); err != nil || len(s.pending()) == 0 && !h.cancelling() {
		return err
	}
	if s.recorded == nil {
		if err := s.mark(ctx, cause); err != nil {
			return err
		}
	}
	if len(s.pending()) > 0 {
		return nil
	}
	return h.applyCancels(ctx, "saga") // a child that has succeeded unnoticed adds its compensation in the replay
}

// mark records why the saga is compensating.
func (s *Saga) mark(ctx context.Context, cause error) error {
	h := s.history
	text, err := json.Marshal(trim(cause.Error(), maxError))
	if err != nil {
		return err
	}
	h.mu.Lock()
	h.count++
	h.mu.Unlock()
	return h.mark(ctx, &taskraftv1.StepDone{Name: s.marker, Result: text, ContentType: "application/json"})
}

// recordPermanent records the permanent errors of steps without a policy. Otherwise such a step
// could succeed in a later attempt, and the workflow would continue after it was compensated.
func (h *history) recordPermanent(ctx context.Context) error {
	h.mu.Lock()
	failed, tries := h.permanent, maps.Clone(h.tries)
	h.permanent = nil
	h.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(failed)) {
		if err := h.recordFailure(ctx, name, tries[name], failed[name], true); err != nil {
			return err
		}
	}
	return nil
}
