package worker

import "context"

// nestedStepContentType is the content type of a step inside another step, and of its failed tries.
// A replay skips such a step together with the outer step's function. All SDKs use the same value.
const nestedStepContentType = "application/json; nested=1"

// recordWhetherNested records whether the handler is calling the named step inside another step.
func (h *history) recordWhetherNested(ctx context.Context, name string) {
	nested := ctx.Value(stepNameKey{}) != nil
	h.mu.Lock()
	defer h.mu.Unlock()
	if nested {
		mapPut(&h.nestedSteps, name, true)
	} else {
		delete(h.nestedSteps, name)
	}
}

func (h *history) isNested(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.nestedSteps[name]
}
