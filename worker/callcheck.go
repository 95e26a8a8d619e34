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

// maxCallsInWarning is how many calls a warning lists.
const maxCallsInWarning = 5

// callChecks is the part of a history that notices mixed-up and forgotten child tasks. It is guarded by history.mu.
type callChecks struct {
	inputDigests map[string]uint64 // by name: of the input with which a call was started
	displaced    map[displacedInput]changedCall
	unawaited    map[string]bool // unfinished calls that the handler has neither waited for nor cancelled
}

// displacedInput is the recorded input of a call that this run has made with another input.
type displacedInput struct {
	stem   string // of the call's name
	digest uint64
}

// changedCall is a call that has got the result of its recorded input, although it has another input now.
type changedCall struct {
	name          string
	contentDigest uint64 // the unorderedDigest of the present input
}

// inputDigest is for a child task as the masters get it. Package sealed encrypts deterministically, so its digests are
// stable and reveal nothing.
func inputDigest(t *taskraftv1.TaskSpec) uint64 {
	sum := sha256.New()
	sum.Write([]byte(t.GetKind() + "\x00"))
	sum.Write(t.GetPayload())
	return binary.BigEndian.Uint64(sum.Sum(nil)) | 1
}

// unorderedDigest is equal for two encodings of a value that differ only in the order of their elements. It hashes the
// words between JSON's punctuation, so 12 and 21 differ.
func unorderedDigest(input []byte) (digest uint64) {
	isPunctuation := func(r rune) bool { return strings.ContainsRune(`{}[],:" `, r) }
	for word := range bytes.FieldsFuncSeq(input, isPunctuation) {
		digest += splitmix64(uint64(crc32.ChecksumIEEE(word)))
	}
	return digest
}

// checkInput compares a claimed call with the recorded call of its name. Inputs may differ, as timestamps do. But a
// numbered loop must not start an item again in place of an item that it has skipped. The handler then gets ErrParked,
// as from checkStepType.
func (h *history) checkInput(ctx context.Context, p *taskraftv1.Park, input []byte) error {
	warn, err := h.compareInput(p, input)
	if warn {
		fmt.Fprintf(Output(ctx, Stderr), "call %q has another input in this replay, and gets the result of the recorded input\n", p.GetName())
	}
	return err
}

func (h *history) compareInput(p *taskraftv1.Park, input []byte) (warn bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	name, digest := p.GetName(), p.GetInputDigest()
	recorded := h.inputDigests[name]
	if recorded == digest || h.dropped { // a dropped handler may pass on the zero values of its waits
		return false, nil
	}
	if recorded != 0 {
		warn = len(h.displaced) == 0
		mapPut(&h.displaced, displacedInput{nameStem(name), recorded}, changedCall{name, unorderedDigest(input)})
		return warn, nil
	}
	done, _ := h.find(parkID(p))
	if _, open := h.openWaits[parkID(p)]; open || done != nil { // it was started without a digest
		return false, nil
	}
	first, repeated := h.displaced[displacedInput{nameStem(name), digest}]
	if repeated && first.contentDigest != unorderedDigest(input) {
		h.mismatchErr = Permanent(fmt.Errorf("this replay passes call %q the input that is recorded for call %q: "+
			"name calls after their items instead of their positions, or fix the order in a step", name, first.name))
		return false, &parkError{name: name}
	}
	mapPut(&h.inputDigests, name, digest)
	return false, nil
}

// markCallAwaited is called with mu held.
func (h *history) markCallAwaited(id stepID) {
	if id.kind == taskraftv1.StepKind_STEP_CALL {
		delete(h.unawaited, id.name)
	}
}

// warnAboutUnawaitedCalls names the child tasks that the success of their parent takes away.
func (h *history) warnAboutUnawaitedCalls(ctx context.Context) {
	h.mu.Lock()
	names := slices.Sorted(maps.Keys(h.unawaited))
	h.mu.Unlock()
	if len(names) == 0 {
		return
	}
	t, first := TaskOf(ctx), names[:min(len(names), maxCallsInWarning)]
	fmt.Fprintf(Output(ctx, Stderr), "the handler has returned without waiting for %d of its child tasks, which are cancelled or never start: %q; "+
		"to start a task that outlives its parent, submit it inside a step\n", len(names), first)
	recorderFrom(ctx).w.log.WarnContext(ctx, "child tasks not awaited", "worker", t.Worker, "task", t.ID, "calls", first)
}
