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
	maxStepName   = 128
	maxStepResult = 64 << 10
)

var errNoHandler = errors.New("steps, waits and inputs require a handler's context")

// stepID identifies a step or a wait within a task.
type stepID struct {
	kind  taskraftv1.StepKind
	name  string
	index uint32
}

func idOf(p *taskraftv1.Park) stepID { return stepID{p.GetKind(), p.GetName(), p.GetIndex()} }

func (id stepID) park() *taskraftv1.Park {
	return &taskraftv1.Park{Kind: id.kind, Name: id.name, Index: id.index}
}

// history is the view that one run of a handler has of its task's steps and waits. The order of steps decides every
// race, so a replay decides as the first run did.
type history struct {
	steps []*taskraftv1.Step     // from earlier attempts
	waits []*taskraftv1.StepWait // started by earlier attempts
	round uint32

	// If the handler is kept, its next attempt extends the history. That holds mu, and no operation is running.
	kept      *keptHandler
	advice    time.Duration // how long to keep it
	secondRun bool          // the masters have marked it so, and the history has not grown since
	plan      runPlan
	resumes   uint64 // the attempt whose history this one continues; 0: it is whole

	indexed   sync.Once
	position  map[stepID]int    // in steps
	sent      map[string]uint32 // by name: the index after the last signal in steps
	omitted   []uint64          // called tasks whose results are not in steps, and have not been read
	stepsSize historySize       // of steps

	fetching sync.Mutex // held while omitted results are read
	fetched  map[uint64]*taskraftv1.Input

	mu           sync.Mutex
	recorded     []*taskraftv1.Step // by this attempt, without their times; nil for one that was rejected
	childBytes   int                // of the results that were read from child tasks
	stepErr      error              // the latest error of a step without a policy
	used         map[stepID]bool    // what the handler has asked for; false if it can use the name again
	nestedSteps  map[string]bool    // the steps that it has called inside other steps
	count        int                // of steps, with open waits and running steps
	size         historySize        // with the steps of this attempt
	running      int                // steps whose functions run
	seen         time.Time          // when the latest step that the handler has got was recorded
	tries        map[string]uint32  // by step: the index of its next failure
	permanent    map[string]string  // by step: a permanent error that is not recorded
	failed       uint32             // how many failed tries this attempt has recorded
	failedBefore map[string]uint32  // by step: failed, when its function was called
	unrecorded   []string           // steps without a policy whose last try has failed
	undoNames    map[string]int     // how many steps and compensations have a compensation's name
	lastRun      string             // the latest step that this handler has recorded
	claimed      chan struct{}      // closed when a name is used; nil if no goroutine waits for that
	changed      error              // see checkType
	waiting
	markers
	activity
	unwinding
	deliveries
	callChecks
	callMatches
	publishing
	stepTries
}

// historyOf returns the history of the attempt whose handler has this context.
func historyOf(ctx context.Context) (*history, error) {
	a := attemptOf(ctx)
	if a == nil {
		return nil, errNoHandler
	}
	h := usedHistory(ctx)
	if h == nil {
		a.steps.CompareAndSwap(nil, new(history))
		h = a.steps.Load()
	}
	h.indexed.Do(h.index)
	return h, nil
}

// usedHistory returns nil if a handler has no history so far.
func usedHistory(ctx context.Context) *history {
	if k := keptOf(ctx); k != nil {
		return k.history
	}
	return attemptOf(ctx).steps.Load()
}

func (h *history) index() {
	if steps := h.steps; len(steps)+len(h.waits) > 0 {
		h.steps, h.position = steps[:0], make(map[stepID]int, len(steps))
		h.add(steps, h.waits)
	}
}

// add appends the steps that h lacks, and replaces its open waits.
func (h *history) add(steps []*taskraftv1.Step, waits []*taskraftv1.StepWait) {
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
			put(&h.digests, id.name, s.GetInputDigest())
		}
		h.noteAwaited(id)
		put(&h.position, id, len(h.steps))
		h.steps = append(h.steps, s)
		if id.kind == taskraftv1.StepKind_STEP_RUN && s.GetSince() == nil { // else it began before a failure
			if _, retried := h.position[stepID{kind: taskraftv1.StepKind_STEP_FAILURE, name: id.name}]; !retried {
				h.acted = len(h.steps)
			}
		}
		if id.kind == taskraftv1.StepKind_STEP_SIGNAL && s.GetError() == "" {
			put(&h.sent, id.name, id.index+1)
		}
		h.stepsSize.add(s)
		if s.GetOmitted() {
			h.omitted = append(h.omitted, s.GetTask())
		}
	}
	h.waits, h.open = waits, nil
	h.count = len(h.steps) + len(waits)
	h.size = h.stepsSize
	for _, w := range waits {
		put(&h.open, stepID{w.GetKind(), w.GetName(), w.GetIndex()}, w)
		if w.GetInputDigest() != 0 {
			put(&h.digests, w.GetName(), w.GetInputDigest())
		}
	}
}

// extend continues the history of a kept handler. It reports false if child tasks had no room, because only a replay
// starts those again. Called with mu held.
func (h *history) extend(news *history) bool {
	started, length := h.open, len(h.steps)
	h.add(news.steps, news.waits)
	h.advice = news.advice
	h.secondRun = h.secondRun && len(h.steps) == length
	h.recorded = nil
	h.sawFailure = false
	for id := range started {
		if done, _ := h.find(id); id.kind == taskraftv1.StepKind_STEP_CALL && done == nil && h.open[id] == nil {
			return false
		}
	}
	return !h.deferred
}

// verdict returns the error that the attempt must end with, whatever its handler has returned.
func (h *history) verdict() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return cmp.Or(h.changed, h.sagaErr)
}

// put stores a value in a map that it makes if necessary: most attempts need few of their maps.
func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}

// find returns a step of an earlier attempt and its position, or nil.
func (h *history) find(id stepID) (*taskraftv1.Step, int) {
	if i, ok := h.position[id]; ok {
		return h.steps[i], i
	}
	return nil, 0
}

// see notes that the handler gets a step. Called with mu held.
func (h *history) see(s *taskraftv1.Step) {
	if s.GetTime() == nil {
		h.lastRun = s.GetName()
	} else if at := s.GetTime().AsTime(); at.After(h.seen) {
		h.seen = at
	}
}

func checkStepName(name string) error {
	if name == "" || len(name) > maxStepName {
		return Permanent(fmt.Errorf("the name of a step, signal or published value must be 1 to %d bytes, got %d", maxStepName, len(name)))
	}
	if !isName(name) { // the masters would reject it, and everything else in the same call
		return Permanent(fmt.Errorf("the name of a step, signal or published value must be UTF-8 without control characters, got %q", name))
	}
	return nil
}

// take claims a name for this attempt, and returns its step if that is recorded. If a name were
// used twice, the second step would get the first one's result.
func (h *history) take(id stepID) (*taskraftv1.Step, error) {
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
	if h.used[id] {
		return Permanent(fmt.Errorf("step %q is used twice in one attempt", id.name))
	}
	put(&h.used, id, true)
	if h.claimed != nil {
		close(h.claimed)
		h.claimed = nil
	}
	return nil
}

// giveBack lets the attempt use the name of a failed step again.
func (h *history) giveBack(id stepID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.used[id] = false
}
