package worker

import (
	"cmp"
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

// stepID identifies a step or a wait within a task.
type stepID struct {
	kind  taskraftv1.StepKind
	name  string
	index uint32
}

func parkID(p *taskraftv1.Park) stepID { return stepID{p.GetKind(), p.GetName(), p.GetIndex()} }

func (id stepID) toPark() *taskraftv1.Park {
	return &taskraftv1.Park{Kind: id.kind, Name: id.name, Index: id.index}
}

// history is the view that one run of a handler has of its task's steps and waits. The order of steps decides every
// race, so a replay decides as the first run did.
type history struct {
	steps []*taskraftv1.Step     // from earlier attempts
	waits []*taskraftv1.StepWait // started by earlier attempts
	round uint32

	// If the handler is kept, its next attempt extends the history. That holds mu, and no operation is running.
	kept         *keptHandler
	keepAdvice   time.Duration // how long to keep it
	secondRun    bool          // the masters have marked it so, and the history has not grown since
	plan         rerunPlan
	resumedFence uint64 // the attempt whose history this one continues; 0: it is whole

	indexOnce       sync.Once
	positions       map[stepID]int    // in steps
	nextSignalIndex map[string]uint32 // by name: the index after the last signal in steps
	omitted         []uint64          // called tasks whose results are not in steps, and have not been read
	stepsSize       historySize       // of steps

	fetchMu sync.Mutex // held while omitted results are read
	fetched map[uint64]*taskraftv1.Input

	mu                 sync.Mutex
	recorded           []*taskraftv1.Step // by this attempt, without their times; nil for one that was rejected
	childBytes         int                // of the results that were read from child tasks
	stepErr            error              // the latest error of a step without a policy
	claimed            map[stepID]bool    // what the handler has asked for; false if it can use the name again
	nestedSteps        map[string]bool    // the steps that it has called inside other steps
	stepCount          int                // of steps, with open waits and running steps
	size               historySize        // with the steps of this attempt
	runningCount       int                // steps whose functions run
	lastSeenTime       time.Time          // when the latest step that the handler has got was recorded
	nextTryIndex       map[string]uint32  // by step: the index of its next failure
	permanentErrors    map[string]string  // by step: a permanent error that is not recorded
	failedTryCount     uint32             // how many failed tries this attempt has recorded
	failedTriesAtStart map[string]uint32  // by step: failed, when its function was called
	unrecordedFailures []string           // steps without a policy whose last try has failed
	compensationNames  map[string]int     // how many steps and compensations have a compensation's name
	lastRecordedName   string             // the latest step that this handler has recorded
	claimWakeup        chan struct{}      // closed when a name is used; nil if no goroutine waits for that
	mismatchErr        error              // see checkStepType
	waitState
	markerState
	activityState
	dropState
	deliveryOrder
	callChecks
	callMatches
	publishState
	stepTries
}

// ensureHistory returns the history of the attempt whose handler has this context.
func ensureHistory(ctx context.Context) (*history, error) {
	a := attemptFrom(ctx)
	if a == nil {
		return nil, errNoHandler
	}
	h := existingHistory(ctx)
	if h == nil {
		a.history.CompareAndSwap(nil, new(history))
		h = a.history.Load()
	}
	h.indexOnce.Do(h.buildIndex)
	return h, nil
}

// existingHistory returns nil if a handler has no history so far.
func existingHistory(ctx context.Context) *history {
	if k := keptHandlerFrom(ctx); k != nil {
		return k.history
	}
	return attemptFrom(ctx).history.Load()
}

func (h *history) buildIndex() {
	if steps := h.steps; len(steps)+len(h.waits) > 0 {
		h.steps, h.positions = steps[:0], make(map[stepID]int, len(steps))
		h.merge(steps, h.waits)
	}
}

// merge appends the steps that h lacks, and replaces its open waits.
func (h *history) merge(steps []*taskraftv1.Step, waits []*taskraftv1.StepWait) {
	for _, s := range steps {
		id := stepID{s.GetKind(), s.GetName(), s.GetIndex()}
		if id.kind == taskraftv1.StepKind_STEP_REPEATED_SIGNAL {
			id.kind = taskraftv1.StepKind_STEP_SIGNAL
		}
		if known, _ := h.find(id); known != nil {
			if known.GetTime() == nil { // an earlier run of the same attempt has recorded it
				known.Time = s.GetTime()
			}
			continue
		}
		if s.GetInputDigest() != 0 {
			mapPut(&h.inputDigests, id.name, s.GetInputDigest())
		}
		h.markCallAwaited(id)
		mapPut(&h.positions, id, len(h.steps))
		h.steps = append(h.steps, s)
		if id.kind == taskraftv1.StepKind_STEP_RUN && s.GetSince() == nil { // else it began before a failure
			if _, retried := h.positions[stepID{kind: taskraftv1.StepKind_STEP_FAILURE, name: id.name}]; !retried {
				h.lastEffectEnd = len(h.steps)
			}
		}
		if id.kind == taskraftv1.StepKind_STEP_SIGNAL && s.GetError() == "" {
			mapPut(&h.nextSignalIndex, id.name, id.index+1)
		}
		h.stepsSize.add(s)
		if s.GetOmitted() {
			h.omitted = append(h.omitted, s.GetTask())
		}
	}
	h.waits, h.openWaits = waits, nil
	h.stepCount = len(h.steps) + len(waits)
	h.size = h.stepsSize
	for _, w := range waits {
		mapPut(&h.openWaits, stepID{w.GetKind(), w.GetName(), w.GetIndex()}, w)
		if w.GetInputDigest() != 0 {
			mapPut(&h.inputDigests, w.GetName(), w.GetInputDigest())
		}
	}
}

// extend continues the history of a kept handler. It reports false if child tasks had no room, because only a replay
// starts those again. Called with mu held.
func (h *history) extend(update *history) bool {
	started, length := h.openWaits, len(h.steps)
	h.merge(update.steps, update.waits)
	h.keepAdvice = update.keepAdvice
	h.secondRun = h.secondRun && len(h.steps) == length
	h.recorded = nil
	h.sawFailure = false
	for id := range started {
		if done, _ := h.find(id); id.kind == taskraftv1.StepKind_STEP_CALL && done == nil && h.openWaits[id] == nil {
			return false
		}
	}
	return !h.callsDeferred
}

// overridingError returns the error that the attempt must end with, whatever its handler has returned.
func (h *history) overridingError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return cmp.Or(h.mismatchErr, h.sagaErr)
}

// mapPut stores a value in a map that it makes if necessary: most attempts need few of their maps.
func mapPut[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}

// find returns a step of an earlier attempt and its position, or nil.
func (h *history) find(id stepID) (*taskraftv1.Step, int) {
	if i, ok := h.positions[id]; ok {
		return h.steps[i], i
	}
	return nil, 0
}

// observeStep notes that the handler gets a step. Called with mu held.
func (h *history) observeStep(s *taskraftv1.Step) {
	if s.GetTime() == nil {
		h.lastRecordedName = s.GetName()
	} else if at := s.GetTime().AsTime(); at.After(h.lastSeenTime) {
		h.lastSeenTime = at
	}
}

func checkStepName(name string) error {
	if name == "" || len(name) > maxStepNameBytes {
		return Permanent(fmt.Errorf("the name of a step, signal or published value must be 1 to %d bytes, got %d", maxStepNameBytes, len(name)))
	}
	if !isValidName(name) { // the masters would reject it, and everything else in the same call
		return Permanent(fmt.Errorf("the name of a step, signal or published value must be UTF-8 without control characters, got %q", name))
	}
	return nil
}

// claimAndFind claims a name for this attempt, and returns its step if that is recorded. If a name were
// used twice, the second step would get the first one's result.
func (h *history) claimAndFind(id stepID) (*taskraftv1.Step, error) {
	if err := checkStepName(id.name); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.claim(id); err != nil {
		return nil, err
	}
	done, _ := h.find(id)
	return done, nil
}

// claim is the part of take that needs mu, which the caller holds.
func (h *history) claim(id stepID) error {
	if h.claimed[id] {
		return Permanent(fmt.Errorf("step %q is used twice in one attempt", id.name))
	}
	mapPut(&h.claimed, id, true)
	if h.claimWakeup != nil {
		close(h.claimWakeup)
		h.claimWakeup = nil
	}
	return nil
}

// unclaim lets the attempt use the name of a failed step again.
func (h *history) unclaim(id stepID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.claimed[id] = false
}
