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

// callMatches is the part of a history that finds recorded calls by their inputs. It is guarded by history.mu.
type callMatches struct {
	recordedNames map[string]string // maps the handler's name for a swapped call to its name in the history
	handlerNames  map[string]string // the inverse of recordedNames
	siblings      map[siblingKey][]string
}

// siblingKey identifies the recorded calls that have the same input, were started at the same time,
// and have names that differ only in their digits.
type siblingKey struct {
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
		h.matchSibling(calls[0])
	}
	for _, p := range calls {
		p.Name = h.recordedName(p.GetName())
		if err := h.claim(parkID(p)); err != nil {
			return err
		}
	}
	return nil
}

func (h *history) recordedName(name string) string { return cmp.Or(h.recordedNames[name], name) }

// swapNames maps the handler's call name to recorded, which must be unclaimed. The call that was
// mapped to recorded gets the history name that name had before.
func (h *history) swapNames(name, recorded string) {
	owner := cmp.Or(h.handlerNames[recorded], recorded)
	vacated := h.recordedName(name)
	mapPut(&h.recordedNames, owner, vacated)
	mapPut(&h.handlerNames, vacated, owner)
	mapPut(&h.recordedNames, name, recorded)
	mapPut(&h.handlerNames, recorded, name)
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

// matchSibling matches a single call whose input has changed with a call that is recorded with that
// input. It ignores calls that were started at a different time, because in a sequential loop a
// timestamp in an input can have advanced to the timestamp of a later call.
func (h *history) matchSibling(p *taskraftv1.Park) {
	own := h.recordedName(p.GetName())
	if digest := h.inputDigests[own]; digest == 0 || digest == p.GetInputDigest() || h.claimed[callID(own)] {
		return
	}
	if h.siblings == nil {
		h.indexSiblings()
	}
	key := h.makeSiblingKey(own, p.GetInputDigest())
	for len(h.siblings[key]) > 0 {
		name := h.siblings[key][0]
		h.siblings[key] = h.siblings[key][1:]
		if !h.claimed[callID(name)] {
			h.swapNames(p.GetName(), name)
			return
		}
	}
}

func (h *history) indexSiblings() {
	h.siblings = make(map[siblingKey][]string)
	for name, digest := range h.inputDigests {
		key := h.makeSiblingKey(name, digest)
		h.siblings[key] = append(h.siblings[key], name)
	}
	for _, names := range h.siblings {
		slices.Sort(names) // makes the matching independent of map order
	}
}

func (h *history) makeSiblingKey(name string, digest uint64) siblingKey {
	since := h.openWaits[callID(name)].GetSince()
	if done, _ := h.find(callID(name)); done != nil {
		since = done.GetSince()
	}
	return siblingKey{stem: nameStem(name), startTime: since.AsTime().UnixNano(), digest: digest}
}
