package worker

import "context"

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
