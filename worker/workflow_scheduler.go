package worker

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"
)

// The scheduler runs the branches of a Workflow, so that every replay makes the same moves as the
// first run. Each branch is a goroutine. The rules are:
//
//  1. One branch at a time has the turn, and only that branch runs the handler's code. It gives up
//     the turn at a step or a wait, and joins the queue. Step functions run without the turn.
//  2. A branch in the queue needs the position in the history that has its result. A new step gets
//     its position when it is sent to the masters. Signals and other events join the history only
//     between attempts. So positions are the same in every run.
//  3. The cursor divides the history into the positions that the handler may see, and the rest. The
//     turn goes to the first branch in the queue whose position is before the cursor, or whose
//     condition holds. If there is none, the cursor moves past the lowest position that a branch
//     needs.
//  4. A branch keeps the turn while it records an answer, a value or a marker, because a replay
//     takes no time for those.
//  5. If no branch can continue and no step is running, the task is suspended.
//  6. An error that a replay might not get stops the run, and so does a suspension unless the
//     handler is kept. Once its steps have ended, the branches get the turn one last time, the
//     youngest first, to run their deferred calls with runtime.Goexit.
//  7. A run that winds down starts only compensations (workflow_saga_cancel.go).
//
// Only the branch with the turn evaluates conditions, and it does so without workflowRun.mu.

const (
	anyPosition = -1          // the position of a branch that can continue
	noPosition  = math.MaxInt // the position of a result that the history lacks
)

// stallTimeout is how long a branch may keep the turn from other branches. Tests shorten it.
var stallTimeout = 10 * time.Second

var (
	errDeadlock = Permanent(errors.New("all branches wait for conditions or for each other, so nothing can wake the workflow"))
	errStalled  = errors.New("a branch has kept the others from running: replace mutexes and channels with worker.Await, " +
		"and put slow work into steps")
)

// scheduler is one run of a Workflow. It is guarded by workflowRun.mu, which the callers of its methods
// must hold unless a method says otherwise.
type scheduler struct {
	workflow *workflowRun
	outerCtx context.Context         // the context that the middleware has passed
	cancel   context.CancelCauseFunc // cancels the handler's context
	done     chan struct{}           // closed when all branches have ended

	branches []*branch          // the unfinished branches, oldest first
	queue    []*branch          // the branches without the turn, sorted by ticket
	stepping map[string]*branch // by step name: the branch whose new step is running
	holder   *branch            // the branch that has the turn, if any
	ready    *branch            // the first branch in the queue whose condition holds, if any
	stalled  *branch            // the branch that was abandoned because it kept the turn, if any
	cursor   int
	tickets  int  // number of tickets issued
	turns    int  // number of turns given
	idle     bool // only the masters can let a branch continue

	isWindingDown bool // the task was cancelled, or the handler has returned beside open sagas
	isClosing     bool // the last branch, which compensates those sagas, has been added

	phase runPhase
	err   error // the result of the run, once it is stopping
}

type runPhase uint8

const (
	phaseRunning   runPhase = iota
	phaseStopping           // no branch gets the turn, and the run waits for its steps
	phaseUnwinding          // the branches run their deferred calls
	phaseEnded
)

// isScheduled reports whether a Workflow is running. The caller must hold wf.mu.
func (wf *workflowRun) isScheduled() bool {
	return wf.scheduler != nil && wf.scheduler.phase != phaseEnded
}

// stop begins to end the run with err. Only the first call has an effect.
func (s *scheduler) stop(err error) {
	if s.phase == phaseRunning {
		s.phase = phaseStopping
		s.err = err
	}
}

// stopIfInterrupted stops the run if its attempt has ended, or its task is being suspended.
func (s *scheduler) stopIfInterrupted() {
	switch wf := s.workflow; {
	case wf.stopErr != nil:
		s.stop(wf.stopErr)
	case s.outerCtx.Err() != nil:
		s.stop(context.Cause(s.outerCtx))
	case wf.dropped:
		s.stop(&parkError{name: "its waits"})
	}
}

// dispatch makes the next move. It must be called after every change of the turn, the history or
// the running operations.
func (s *scheduler) dispatch() {
	wf := s.workflow
	s.idle = false
	s.stopIfInterrupted()
	switch {
	case s.phase == phaseEnded:
	case s.holder != nil && !s.holder.isBlockedInTurn():
	case s.phase != phaseRunning:
		s.unwindNext()
	case wf.kept != nil && wf.kept.suspended:
	default:
		if s.holder == nil {
			s.passTurn()
		}
		if wf.busyCount == 0 && (s.holder == nil || s.holder.isBlockedInTurn()) {
			s.becomeIdle()
		}
	}
}

// passTurn gives the turn to the next branch, if one can continue (rule 3).
func (s *scheduler) passTurn() {
	if len(s.queue) == 0 {
		return
	}
	i := slices.IndexFunc(s.queue, func(b *branch) bool { return b.position < s.cursor || b == s.ready })
	if i < 0 {
		earliest := slices.MinFunc(s.queue, func(a, b *branch) int { return a.position - b.position })
		if earliest.position == noPosition {
			return
		}
		s.cursor = earliest.position + 1
		i = slices.Index(s.queue, earliest)
	}
	next := s.queue[i]
	s.queue = slices.Delete(s.queue, i, i+1)
	s.giveTurn(next)
}

func (s *scheduler) giveTurn(b *branch) {
	s.holder = b
	s.turns++
	b.turn <- struct{}{}
}

func (s *scheduler) nextTicket() int {
	s.tickets++
	return s.tickets
}

// updatePositions looks up the waits of all branches again, after the history has grown or a wait
// has been cancelled.
func (s *scheduler) updatePositions() {
	for _, b := range s.queue {
		if b.wait != nil {
			b.position = s.workflow.positionOf(b.wait)
		}
	}
	s.dispatch()
}

// becomeIdle suspends the task (rule 5), or stops the run if a suspension would be wrong.
func (s *scheduler) becomeIdle() {
	wf := s.workflow
	if s.isWindingDown && len(wf.blocked) == 0 {
		s.startClosingBranch()
		return
	}
	var waits []*branchWait
	for _, b := range s.queue {
		if b.wait == nil || s.isWindingDown {
			continue
		}
		wf.positionOf(b.wait) // finds the signals that are missing now
		if s.holder == nil && wf.hasUnreportedSkips(b.wait.cases) {
			b.position = anyPosition // the branch reports them, and waits again
			s.passTurn()
			return
		}
		waits = append(waits, b.wait)
	}
	s.stopIfRejectionIsOwed()
	if len(waits)+len(wf.blocked) == 0 {
		s.stop(errDeadlock)
	}
	if err := checkSignalTimers(waits); err != nil {
		s.stop(err)
	}
	if s.phase != phaseRunning {
		s.dispatch()
		return
	}
	for _, w := range waits {
		wf.registerSignalWaits(w.cases, w.saga)
	}
	s.idle = true
	wf.becomeIdle()
}

// stopIfRejectionIsOwed is called when the run cannot continue without adding to the history.
// Unchanged code has repeated all recorded rejections by then. A handler usually acts before it
// answers, so checkReply would notice changed code too late.
func (s *scheduler) stopIfRejectionIsOwed() {
	reason := s.workflow.owedRejectionError()
	if reason != nil && s.phase == phaseRunning {
		s.workflow.failForDisagreement(reason)
		s.stopIfInterrupted()
	}
}

// unwindNext makes the next move of a run that is stopping (rule 6).
func (s *scheduler) unwindNext() {
	switch wf := s.workflow; {
	case wf.busyCount > 0:
	case len(wf.blocked) > 0: // waits inside steps
		wf.drop()
	case len(s.branches) > 0:
		s.phase = phaseUnwinding
		s.giveTurn(s.branches[len(s.branches)-1])
	default:
		s.phase = phaseEnded
		close(s.done)
	}
}

// remove forgets the branch that has the turn.
func (s *scheduler) remove(b *branch) {
	s.branches = slices.DeleteFunc(s.branches, func(other *branch) bool { return other == b })
	if s.holder == b {
		s.holder = nil
	}
}

// supervise returns the result of the run when all branches have ended. It stops the run when the
// attempt ends, or when a branch stalls the others. The caller must not hold workflowRun.mu.
func (s *scheduler) supervise() error {
	wf := s.workflow
	stopWatching := context.AfterFunc(s.outerCtx, func() {
		wf.mu.Lock()
		defer wf.mu.Unlock()
		s.dispatch()
	})
	defer stopWatching()
	ticker := time.NewTicker(stallTimeout)
	defer ticker.Stop()
	for suspectTurn := 0; ; {
		select {
		case <-s.done:
			return s.err
		case <-ticker.C:
			wf.mu.Lock()
			suspectTurn = s.checkStall(suspectTurn)
			wf.mu.Unlock()
		}
	}
}

// checkStall returns the number of the current turn if it is keeping other branches waiting, and
// otherwise 0. If the previous check has found the same turn, checkStall abandons its branch, which
// is probably blocked on a mutex or a channel of another branch.
func (s *scheduler) checkStall(suspectTurn int) int {
	if s.holder == nil || len(s.branches) < 2 || s.workflow.busyCount > 0 {
		return 0
	}
	if s.turns != suspectTurn {
		return s.turns
	}
	s.stalled = s.holder
	s.stop(errStalled)
	s.remove(s.stalled)
	s.dispatch()
	return 0
}
