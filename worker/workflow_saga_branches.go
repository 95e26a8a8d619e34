package worker

import "context"

// Each compensation has one runner. A saga that has begun to compensate runs all its compensations,
// and the sagas around it wait for that. An inner saga that has not begun when an outer saga stops
// leaves its compensations to the outer saga.

// trackWork is called when the branch begins a step, or the compensations of an inner saga. The sagas of
// ctx do not compensate until the branch has called finish.
func (b *branch) trackWork(ctx context.Context) (finish func()) {
	inner := sagaFrom(ctx)
	if inner == nil {
		return func() {}
	}
	wf := b.scheduler.workflow
	wf.mu.Lock()
	defer wf.mu.Unlock()
	for s := range inner.selfAndOuter {
		s.unfinishedWork++
	}
	return func() {
		wf.mu.Lock()
		defer wf.mu.Unlock()
		for s := range inner.selfAndOuter {
			s.unfinishedWork--
		}
	}
}

// liveSagas returns the sagas of ctx whose contexts are not cancelled.
func liveSagas(ctx context.Context) (live []*Saga) {
	for s := range sagaFrom(ctx).selfAndOuter {
		if s.ctx != nil && s.ctx.Err() == nil {
			live = append(live, s)
		}
	}
	return live
}

// markOvertaken is called when the branch gets an outcome that a cancellation does not interrupt. live
// is the result of liveSagas from before the branch gave up the turn.
func (b *branch) markOvertaken(live []*Saga) {
	wf := b.scheduler.workflow
	for _, s := range live {
		if b.scheduler.isCancelledByHandler(s.ctx) {
			wf.mu.Lock()
			s.isOvertaken = true
			wf.mu.Unlock()
		}
	}
}

// overtakingCause returns the reason why a saga must compensate although its block has succeeded, or
// nil. The caller must hold workflowRun.mu.
func (s *Saga) overtakingCause() error {
	if !s.isOvertaken || len(s.compensations) == 0 {
		return nil
	}
	for outer := range s.outer.selfAndOuter {
		// An earlier run has let s complete, and the outer saga may have a compensation for it.
		if outer.recordedMarker != nil && s.recordedMarker == nil {
			return nil
		}
	}
	switch cause := context.Cause(s.ctx); {
	case cause == context.Canceled:
		return errLostRace
	case s.outer != nil && isFinal(cause):
		return cause
	}
	return nil
}

// isTakenOver reports whether an outer saga has stopped, and so runs the compensations of s.
func (s *Saga) isTakenOver() bool {
	s.workflow.mu.Lock()
	defer s.workflow.mu.Unlock()
	for outer := range s.outer.selfAndOuter {
		if outer.stoppedInThisRun {
			return true
		}
	}
	return false
}

// awaitBranches stops the saga, and lets other branches get the outcomes of its running steps, add
// their compensations, and finish the compensations of inner sagas.
func (s *Saga) awaitBranches(b *branch) {
	wf := s.workflow
	isSettled := func() bool {
		wf.mu.Lock()
		defer wf.mu.Unlock()
		return s.unfinishedWork == 0 || b.scheduler.isClosing // no other branch follows the closing one
	}
	if isSettled() {
		return
	}
	wf.mu.Lock()
	s.stopped = true
	s.stoppedInThisRun = true
	wf.wakeAll()
	wf.mu.Unlock()
	b.yield(noPosition, isSettled)
}

// detachFromOuter returns a context for the compensations of s. The end of an outer saga does not stop
// them, but they outlast a cancellation of the task, like that saga's other steps.
func (s *Saga) detachFromOuter(ctx context.Context) context.Context {
	if s.outer == nil {
		return ctx
	}
	return context.WithValue(ctx, sagaKey{}, &Saga{workflow: s.workflow})
}
