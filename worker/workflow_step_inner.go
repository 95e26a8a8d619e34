package worker

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// innerSteps tracks the steps directly inside one outer step, until that step has succeeded. A nil
// *innerSteps stands for the handler itself. It is guarded by workflowRun.mu.
type innerSteps struct {
	outer string
	// outcomes lists the recorded outcomes that the running try has got, in order. The history of a run
	// lacks the run's own records, so a later try gets them from earlier instead, as a replay would.
	outcomes []innerOutcome
	earlier  map[string][]innerOutcome
	// unrecorded holds the errors of the steps without a policy. A later try would run those steps again,
	// so no other step may follow them.
	unrecorded map[string]error
	refusal    error // set once a step has been refused, and returned by the outer step instead of a result
}

// innerOutcome is the result or the final failure of a nested step.
type innerOutcome struct {
	name   string
	result Result
	err    error
}

// innerStepsOf returns the steps inside the step that ctx belongs to, or nil outside steps.
func (wf *workflowRun) innerStepsOf(ctx context.Context) *innerSteps {
	outer, isNested := ctx.Value(stepNameKey{}).(string)
	if !isNested {
		return nil
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if wf.innerSteps[outer] == nil {
		mapPut(&wf.innerSteps, outer, &innerSteps{outer: outer})
	}
	return wf.innerSteps[outer]
}

// takeEarlier returns the outcome that the named step has had in an earlier try of the outer step.
func (s *innerSteps) takeEarlier(wf *workflowRun, name string) (_ innerOutcome, ok bool) {
	if s == nil {
		return innerOutcome{}, false
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	left := s.earlier[name]
	if len(left) == 0 {
		return innerOutcome{}, false
	}
	s.earlier[name] = left[1:]
	s.outcomes = append(s.outcomes, left[0])
	return left[0], true
}

// noteOutcome stores a recorded outcome for later tries of the outer step.
func (s *innerSteps) noteOutcome(wf *workflowRun, o innerOutcome) {
	if s != nil {
		wf.mu.Lock()
		defer wf.mu.Unlock()
		s.outcomes = append(s.outcomes, o)
	}
}

// admit returns an error if the named step would follow the unrecorded error of another step.
func (s *innerSteps) admit(wf *workflowRun, name string) error {
	if s == nil {
		return nil
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if len(s.unrecorded) == 0 || s.unrecorded[name] != nil {
		delete(s.unrecorded, name)
		return nil
	}
	failed := slices.Min(slices.Collect(maps.Keys(s.unrecorded)))
	s.refusal = fmt.Errorf("step %q failed without a retry policy: %w\nA retry of %q would run it again, so step %q cannot follow it. "+
		"Handle the error inside the step that fails, or give that step a policy with StepWith", failed, s.unrecorded[failed], s.outer, name)
	return s.refusal
}

// beginInnerSteps prepares a later try of the named step. A failure that no success has followed is dropped,
// which gives its step new tries.
func (wf *workflowRun) beginInnerSteps(name string) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	s := wf.innerSteps[name]
	if s == nil {
		return
	}
	hasLaterSuccess := false
	for _, o := range slices.Backward(s.outcomes) {
		hasLaterSuccess = hasLaterSuccess || o.err == nil
		if hasLaterSuccess {
			mapPut(&s.earlier, o.name, slices.Insert(s.earlier[o.name], 0, o))
		}
	}
	s.outcomes, s.unrecorded, s.refusal = nil, nil, nil
}

// endInnerSteps returns the outcome of a try whose function has returned err. The try has not done all
// its work if one of its steps was refused. The caller must hold wf.mu.
func (wf *workflowRun) endInnerSteps(name string, err error) error {
	if s := wf.innerSteps[name]; s != nil && err == nil {
		err = s.refusal
	}
	if err == nil {
		delete(wf.innerSteps, name)
	}
	return err
}
