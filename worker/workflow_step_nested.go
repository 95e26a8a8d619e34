package worker

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// nestedStepContentType is the content type of a step inside another step, and of its failed tries.
// A replay skips such a step together with the outer step's function. All SDKs use the same value.
const nestedStepContentType = "application/json; nested=1"

// recordWhetherNested records whether the handler is calling the named step inside another step.
func (wf *workflowRun) recordWhetherNested(ctx context.Context, name string) {
	nested := ctx.Value(stepNameKey{}) != nil
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if nested {
		mapPut(&wf.nestedSteps, name, true)
	} else {
		delete(wf.nestedSteps, name)
	}
}

func (wf *workflowRun) isNested(name string) bool {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	return wf.nestedSteps[name]
}

// nestedErrors tracks the steps without a policy that have failed inside the running try of one step.
// Their errors are not recorded, and a later try would run them again. If another step had followed
// them, both could take effect.
type nestedErrors struct {
	byStep  map[string]error
	refusal error // set once a step has been refused, and returned by the outer step instead of a result
}

// noteNestedOutcome stores the outcome of a nested step without a policy. The caller must hold wf.mu.
func (wf *workflowRun) noteNestedOutcome(outer, name string, err error) {
	nested := wf.nestedErrors[outer]
	switch {
	case err != nil && nested == nil:
		mapPut(&wf.nestedErrors, outer, &nestedErrors{byStep: map[string]error{name: err}})
	case err != nil:
		nested.byStep[name] = err
	case nested != nil:
		delete(nested.byStep, name)
	}
}

// checkNestedStart returns an error if the named step would follow the unrecorded error of another step
// inside the same outer step.
func (wf *workflowRun) checkNestedStart(ctx context.Context, name string) error {
	outer, _ := ctx.Value(stepNameKey{}).(string)
	wf.mu.Lock()
	defer wf.mu.Unlock()
	nested := wf.nestedErrors[outer]
	if nested == nil || len(nested.byStep) == 0 || nested.byStep[name] != nil {
		return nil
	}
	failed := slices.Min(slices.Collect(maps.Keys(nested.byStep)))
	nested.refusal = fmt.Errorf("step %q failed without a retry policy: %w\nA retry of %q would run it again, so step %q cannot follow it. "+
		"Handle the error inside the step that fails, or give that step a policy with StepWith", failed, nested.byStep[failed], outer, name)
	return nested.refusal
}

// endNestedSteps returns the outcome of a try whose function has returned err. The try has not done all
// its work if one of its steps was refused. The caller must hold wf.mu.
func (wf *workflowRun) endNestedSteps(name string, err error) error {
	nested := wf.nestedErrors[name]
	delete(wf.nestedErrors, name)
	if err == nil && nested != nil {
		return nested.refusal
	}
	return err
}
