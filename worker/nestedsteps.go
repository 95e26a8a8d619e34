package worker

import "context"

// nestedStepType is the content type of a step inside another step, and of its failed tries. A replay skips it together
// with the outer step's function. All SDKs write it alike.
const nestedStepType = "application/json; nested=1"

// noteNesting notes whether the handler calls a step inside another step.
func (h *history) noteNesting(ctx context.Context, name string) {
	nested := ctx.Value(stepKey{}) != nil
	h.mu.Lock()
	defer h.mu.Unlock()
	if nested {
		put(&h.nestedSteps, name, true)
	} else {
		delete(h.nestedSteps, name)
	}
}

func (h *history) isNested(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.nestedSteps[name]
}
