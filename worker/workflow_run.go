package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxStepNameBytes   = 128
	maxInlineStepBytes = 64 << 10
)

var errNoHandler = errors.New("steps, waits and inputs require a handler's context")

// workflowRun is the state of one run of a handler that uses steps or waits. A run spans several
// attempts if its handler is kept.
type workflowRun struct {
	history history
	// stepKeyRound counts the task's restarts and its retries from a step.
	stepKeyRound uint32

	// kept is set if the handler can stay alive while its task is suspended, and continue in a
	// later attempt. Each such attempt adds its new steps to the history, with mu held and while
	// all of the handler's steps and waits are blocked.
	kept            *keptHandler
	advisedKeepTime time.Duration // how long the masters advise keeping the handler alive once the task is suspended
	// resumedFence is 0 if the history is complete. Otherwise the history has only the steps that
	// are new since an earlier attempt, whose handler is still alive, and resumedFence is that
	// attempt's fencing token.
	resumedFence uint64

	indexOnce sync.Once // calls buildIndex

	fetchMu sync.Mutex // guards fetched, and is held while omitted results are fetched
	fetched map[uint64]*taskraftv1.Input

	mu         sync.Mutex
	recorded   []*taskraftv1.Step // steps that this attempt has recorded, without times; nil for a rejected step
	childBytes int                // total size of the results fetched from child tasks
	// claimed holds the ids of the steps and waits that the handler has used in this run. The value
	// is false for a step that failed, whose id the handler may use again.
	claimed         map[stepID]bool
	nestedSteps     map[string]bool   // names of the steps called inside other steps
	stepCount       int               // number of steps, including open waits and running steps
	size            historySize       // size of all steps, including those that this attempt has recorded
	consumed        historyUsage      // the steps and waits whose results this run has received; see ShouldRestart
	askedToRestart  bool              // the handler has called ShouldRestart
	runningCount    int               // number of steps whose functions are running
	lastSeenTime    time.Time         // recording time of the latest step that the handler has received
	nextTryIndex    map[string]uint32 // by step name: the index of its next failed try
	permanentErrors map[string]string // by step name: a permanent error that is not recorded
	failedTryCount  uint32            // number of failed tries that this attempt has recorded
	// unconfirmedFailures is how many of those tries the masters have yet to confirm. A step that starts
	// meanwhile cannot be a reaction to them.
	unconfirmedFailures uint32
	// failedTriesAtStart holds, for each running step, how many failed tries this attempt had
	// recorded when the step's function was called.
	failedTriesAtStart map[string]uint32
	unrecordedErrors   map[string]error // by name: the steps outside a Workflow whose last try has failed
	compensationNames  map[string]int   // by compensation name: how many steps and compensations use it
	lastRecordedName   string           // name of the latest step that this handler has recorded
	// stepIDClaimed is closed when the handler next uses the id of a step or a wait. It is nil if
	// no goroutine is waiting for that.
	stepIDClaimed chan struct{}
	stopErr       error      // set if the handler is known to be wrong; see stopWith
	scheduler     *scheduler // nil unless the handler is a Workflow
	waitState
	sagaState
	markerState
	activityState
	dropped bool // all further steps and waits return ErrParked
	childTaskChecks
	childTaskMatcher
	publishState
	requestState
	stepTries
}

// ensureRun returns the run of the handler that owns ctx, with its history indexed. It creates a run
// if there is none. It returns errNoHandler outside a handler.
func ensureRun(ctx context.Context) (*workflowRun, error) {
	a := attemptFrom(ctx)
	if a == nil {
		return nil, errNoHandler
	}
	wf := existingRun(ctx)
	if wf == nil {
		a.workflow.CompareAndSwap(nil, new(workflowRun))
		wf = a.workflow.Load()
	}
	wf.indexOnce.Do(wf.buildIndex)
	return wf, nil
}

// existingRun returns the run of the handler that owns ctx, or nil if it has none yet.
func existingRun(ctx context.Context) *workflowRun {
	if k := keptHandlerFrom(ctx); k != nil {
		return k.workflow
	}
	return attemptFrom(ctx).workflow.Load()
}

// buildIndex builds the lookup maps for the steps and waits of the assignment. Call it through
// indexOnce.
func (wf *workflowRun) buildIndex() {
	if steps := wf.history.steps; len(steps)+len(wf.history.waits) > 0 {
		wf.history.steps, wf.history.positions = steps[:0], make(map[stepID]int, len(steps))
		wf.merge(steps, wf.history.waits)
	}
}

// merge appends the steps that the history does not have yet, and replaces the open waits.
func (wf *workflowRun) merge(steps []*taskraftv1.Step, waits []*taskraftv1.StepWait) {
	for _, s := range steps {
		id, isNew := wf.history.add(s)
		if !isNew {
			continue
		}
		if s.GetInputDigest() != 0 {
			mapPut(&wf.inputDigests, id.name, s.GetInputDigest())
		}
		wf.markCallAwaited(id)
		// A step has a Since time if another step failed while it was running. Such a step does not
		// count as following that failure.
		if id.kind == taskraftv1.StepKind_STEP_RUN && s.GetSince() == nil {
			if _, retried := wf.history.positions[stepID{kind: taskraftv1.StepKind_STEP_FAILURE, name: id.name}]; !retried {
				wf.positionAfterSuccess = len(wf.history.steps)
			}
		}
		if id == cancellationID {
			wf.cancellation = s
		}
	}
	wf.history.waits, wf.openWaits = waits, nil
	wf.stepCount = len(wf.history.steps) + len(waits)
	wf.size = wf.history.size
	for _, w := range waits {
		mapPut(&wf.openWaits, stepID{w.GetKind(), w.GetName(), w.GetIndex()}, w)
		if w.GetInputDigest() != 0 {
			mapPut(&wf.inputDigests, w.GetName(), w.GetInputDigest())
		}
	}
}

// mergeNextAttempt updates the history of a handler that has stayed alive while its task was
// suspended. update holds the steps that are new in the next attempt, and the unfinished waits.
//
// It returns false if the masters left out child tasks for lack of capacity, because only a replay
// starts those again. The caller must hold wf.mu.
func (wf *workflowRun) mergeNextAttempt(update *workflowRun) bool {
	started := wf.openWaits
	wf.merge(update.history.steps, update.history.waits)
	wf.advisedKeepTime = update.advisedKeepTime
	wf.recorded = nil
	for id := range started {
		if done, _ := wf.history.find(id); id.kind == taskraftv1.StepKind_STEP_CALL && done == nil && wf.openWaits[id] == nil {
			return false
		}
	}
	return !wf.callsDeferred
}

// overridingError returns the error with which the attempt must finish regardless of what the
// handler has returned, or nil.
func (wf *workflowRun) overridingError() error {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	return wf.stopErr
}

// mapPut stores a value in *m, and allocates the map first if it is nil. Most attempts use only a
// few of their maps.
func mapPut[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}

// observeStep records that the handler receives the step s. In a Workflow, the branch with the turn
// does that instead, because a replay skips the steps and waits inside a step. The caller must hold
// wf.mu.
func (wf *workflowRun) observeStep(s *taskraftv1.Step) {
	if !wf.isScheduled() {
		wf.advanceSeen(s)
	}
}

// advanceSeen updates the latest step that the handler has seen. The caller must hold wf.mu.
func (wf *workflowRun) advanceSeen(s *taskraftv1.Step) {
	if s.GetTime() == nil {
		wf.lastRecordedName = s.GetName()
	} else if at := s.GetTime().AsTime(); at.After(wf.lastSeenTime) {
		wf.lastSeenTime = at
	}
}

func checkStepName(name string) error {
	if name == "" || len(name) > maxStepNameBytes {
		return Permanent(fmt.Errorf("the name of a step, signal or published value must be 1 to %d bytes, got %d", maxStepNameBytes, len(name)))
	}
	if !isValidName(name) { // the masters would reject the whole request that contains it
		return Permanent(fmt.Errorf("the name of a step, signal or published value must be UTF-8 without control characters, got %q", name))
	}
	return nil
}

// claimAndFind validates and claims id for this attempt, and returns its recorded step, if any.
// Claiming an id twice is an error, because the second step would get the result of the first.
func (wf *workflowRun) claimAndFind(id stepID) (*taskraftv1.Step, error) {
	if err := checkStepName(id.name); err != nil {
		return nil, err
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if err := wf.claim(id); err != nil {
		return nil, err
	}
	done, _ := wf.history.find(id)
	return done, nil
}

// claim marks id as used, and returns an error if it already is. The caller must hold wf.mu.
func (wf *workflowRun) claim(id stepID) error {
	if wf.claimed[id] {
		return errStepUsedTwice(id.name)
	}
	mapPut(&wf.claimed, id, true)
	if wf.stepIDClaimed != nil {
		close(wf.stepIDClaimed)
		wf.stepIDClaimed = nil
	}
	return nil
}

func errStepUsedTwice(name string) error {
	return Permanent(fmt.Errorf("step %q is used twice in one attempt", name))
}

// unclaim lets the attempt use the name of a failed step again.
func (wf *workflowRun) unclaim(id stepID) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.claimed[id] = false
}
