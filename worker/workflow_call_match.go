package worker

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A loop over a map numbers its calls differently in every replay, so an input can appear under a
// different name than the recorded one. Such a call swaps names with the call that is recorded with
// its input. A swap neither adds nor removes a name, so no input runs twice.

// childTaskMatcher is the part of a history that finds recorded calls by their inputs. It is guarded by history.mu.
type childTaskMatcher struct {
	toHistoryName map[string]string // maps the handler's name for a swapped call to its name in the history
	toHandlerName map[string]string // the inverse of toHistoryName
	loopCalls     map[loopCallKey][]string
}

// loopCallKey identifies the recorded calls that have the same input, were started at the same time,
// and have names that differ only in their digits.
type loopCallKey struct {
	stem      string
	startTime int64 // Unix time in nanoseconds; 0 if this attempt has started the calls
	digest    uint64
}

func callID(name string) stepID { return stepID{kind: taskraftv1.StepKind_STEP_CALL, name: name} }

// nameStem returns name without its digits.
func nameStem(name string) string {
	return strings.Join(strings.FieldsFunc(name, unicode.IsDigit), "")
}

// claimCalls renames a single call, or the calls of a fan-out, to their names in the history, and
// claims those names.
func (h *history) claimCalls(calls []*taskraftv1.Park) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(calls) > 0 && calls[0].GetGroup() != "" {
		h.matchFanOut(calls)
	} else if len(calls) > 0 {
		h.matchLoopCall(calls[0])
	}
	for _, p := range calls {
		p.Name = h.recordedName(p.GetName())
		if err := h.claim(parkID(p)); err != nil {
			return err
		}
	}
	return nil
}

func (h *history) recordedName(name string) string { return cmp.Or(h.toHistoryName[name], name) }

// swapNames maps the handler's call name to recorded, which must be unclaimed. The call that was
// mapped to recorded gets the history name that name had before.
func (h *history) swapNames(name, recorded string) {
	owner := cmp.Or(h.toHandlerName[recorded], recorded)
	vacated := h.recordedName(name)
	mapPut(&h.toHistoryName, owner, vacated)
	mapPut(&h.toHandlerName, vacated, owner)
	mapPut(&h.toHistoryName, name, recorded)
	mapPut(&h.toHandlerName, recorded, name)
}

// matchFanOut matches each input that has changed its position in a fan-out with the call that is
// recorded with that input. The other inputs get the remaining names.
func (h *history) matchFanOut(calls []*taskraftv1.Park) {
	var moved []*taskraftv1.Park
	unmatched := make(map[uint64][]string) // recorded names by digest
	for i := 0; ; i++ {
		name := h.recordedName(fanOutName(calls[0].GetGroup(), i))
		digest := h.inputDigests[name]
		if i >= len(calls) && digest == 0 { // the recorded fan-out may be longer
			break
		}
		if h.claimed[callID(name)] {
			continue
		}
		if i < len(calls) {
			if calls[i].GetInputDigest() == digest {
				continue
			}
			moved = append(moved, calls[i])
		}
		if digest != 0 {
			unmatched[digest] = append(unmatched[digest], name)
		}
	}
	for _, p := range moved {
		if names := unmatched[p.GetInputDigest()]; len(names) > 0 {
			h.swapNames(p.GetName(), names[0])
			unmatched[p.GetInputDigest()] = names[1:]
		}
	}
}

// matchLoopCall matches a single call whose input has changed with a call that is recorded with that
// input. It ignores calls that were started at a different time, because in a sequential loop a
// timestamp in an input can have advanced to the timestamp of a later call.
func (h *history) matchLoopCall(p *taskraftv1.Park) {
	own := h.recordedName(p.GetName())
	if digest := h.inputDigests[own]; digest == 0 || digest == p.GetInputDigest() || h.claimed[callID(own)] {
		return
	}
	if h.loopCalls == nil {
		h.indexLoopCalls()
	}
	key := h.makeLoopCallKey(own, p.GetInputDigest())
	for len(h.loopCalls[key]) > 0 {
		name := h.loopCalls[key][0]
		h.loopCalls[key] = h.loopCalls[key][1:]
		if !h.claimed[callID(name)] {
			h.swapNames(p.GetName(), name)
			return
		}
	}
}

func (h *history) indexLoopCalls() {
	h.loopCalls = make(map[loopCallKey][]string)
	for name, digest := range h.inputDigests {
		key := h.makeLoopCallKey(name, digest)
		h.loopCalls[key] = append(h.loopCalls[key], name)
	}
	for _, names := range h.loopCalls {
		slices.Sort(names) // makes the matching independent of map order
	}
}

func (h *history) makeLoopCallKey(name string, digest uint64) loopCallKey {
	since := h.openWaits[callID(name)].GetSince()
	if done, _ := h.find(callID(name)); done != nil {
		since = done.GetSince()
	}
	return loopCallKey{stem: nameStem(name), startTime: since.AsTime().UnixNano(), digest: digest}
}
