package worker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxCallsInError limits how many calls the error about unawaited child tasks lists.
const maxCallsInError = 5

// childTaskChecks is the part of a history that detects child tasks whose inputs are mixed up in a
// replay, and child tasks that the handler never waits for. It is guarded by workflowRun.mu.
type childTaskChecks struct {
	inputDigests  map[string]uint64 // by call name: the digest of the input that started the call
	changedInputs map[recordedInputKey]changedInputCall
	// names of unfinished child tasks that the handler has neither waited for nor cancelled
	unawaited map[string]bool
}

// recordedInputKey identifies the input with which the history records a child task. It is used to
// look up the children for which this replay has passed a different input.
type recordedInputKey struct {
	stem   string // the child task's name in the workflow, without its digits
	digest uint64
}

// changedInputCall is a child task for which a replay passes another input than the history
// records. The handler still gets the result of the recorded input.
type changedInputCall struct {
	name          string
	contentDigest uint64 // digest of the new input, ignoring the order of its elements
}

// inputDigest returns a nonzero digest of a child task's kind and payload. t must be the spec that
// is sent to the masters, after any encryption. Package sealed encrypts deterministically, so the
// digest of a sealed payload is stable and reveals nothing.
func inputDigest(t *taskraftv1.TaskSpec) uint64 {
	sum := sha256.New()
	sum.Write([]byte(t.GetKind() + "\x00"))
	sum.Write(t.GetPayload())
	return binary.BigEndian.Uint64(sum.Sum(nil)) | 1
}

// unorderedDigest returns a digest that is equal for two encodings of a value that differ only in
// the order of their elements. It hashes whole words between JSON punctuation, so 12 and 21 have
// different digests.
func unorderedDigest(input []byte) (digest uint64) {
	isPunctuation := func(r rune) bool { return strings.ContainsRune(`{}[],:" `, r) }
	for word := range bytes.FieldsFuncSeq(input, isPunctuation) {
		digest += splitmix64(uint64(crc32.ChecksumIEEE(word)))
	}
	return digest
}

// checkInput compares the input of a child task with the input that the history records under the
// same name. Inputs may differ between runs, for example if they contain timestamps, so a
// difference only causes a warning.
//
// One case is an error. A loop that names its children by their positions may visit its items in
// another order in a replay. It would then start a recorded item again under a new name, and skip
// another item. The run then stops, as with checkStepType.
func (wf *workflowRun) checkInput(ctx context.Context, p *taskraftv1.Park, input []byte) error {
	warn, err := wf.compareInput(p, input)
	if warn {
		fmt.Fprintf(Output(ctx, Stderr), "call %q has another input in this replay, and gets the result of the recorded input\n", p.GetName())
	}
	return err
}

// compareInput is the part of checkInput that holds wf.mu. warn is true only the first time in a run
// of the handler that an input differs from the recorded one.
func (wf *workflowRun) compareInput(p *taskraftv1.Park, input []byte) (warn bool, err error) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	name, digest := p.GetName(), p.GetInputDigest()
	recorded := wf.inputDigests[name]
	// Once its waits have returned ErrParked, a handler may build inputs from their zero results,
	// so such inputs are not compared.
	if recorded == digest || wf.dropped {
		return false, nil
	}
	if recorded != 0 {
		warn = len(wf.changedInputs) == 0
		mapPut(&wf.changedInputs, recordedInputKey{nameStem(name), recorded}, changedInputCall{name, unorderedDigest(input)})
		return warn, nil
	}
	done, _ := wf.history.find(parkID(p))
	// The child task was started earlier, but the history has no digest of its input to compare
	// with.
	if _, open := wf.openWaits[parkID(p)]; open || done != nil {
		return false, nil
	}
	first, repeated := wf.changedInputs[recordedInputKey{nameStem(name), digest}]
	if repeated && first.contentDigest != unorderedDigest(input) {
		wf.stopErr = Permanent(fmt.Errorf("this replay passes call %q the input that is recorded for call %q: "+
			"name calls after their items instead of their positions, or fix the order in a step", name, first.name))
		return false, &parkError{name: name}
	}
	mapPut(&wf.inputDigests, name, digest)
	return false, nil
}

// markCallAwaited records that the handler has waited for or cancelled the child task id, or that
// the child has finished. It does nothing if id is another kind of step. The caller must hold wf.mu.
func (wf *workflowRun) markCallAwaited(id stepID) {
	if id.kind == taskraftv1.StepKind_STEP_CALL {
		delete(wf.unawaited, id.name)
	}
}

// markCasesAwaited records that the handler waits for the futures of a Select, which may be a race.
func (wf *workflowRun) markCasesAwaited(cases []selectCase) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	for _, c := range cases {
		for _, p := range c.parts {
			wf.markCallAwaited(parkID(p.park))
		}
	}
}

// unawaitedCallsError returns the error of a handler that finishes or restarts without having waited for
// all its child tasks, or nil. The success of the parent would cancel them. The caller must hold wf.mu.
func (wf *workflowRun) unawaitedCallsError() error {
	if len(wf.unawaited) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(wf.unawaited))
	return Permanent(fmt.Errorf("the handler has not waited for %d of its child tasks, which would be cancelled: %q; "+
		"call Get or Cancel on their futures, or submit a task that outlives its parent inside a step", len(names), names[:min(len(names), maxCallsInError)]))
}
