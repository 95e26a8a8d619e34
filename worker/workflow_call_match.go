package worker

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// This file matches the child tasks of a replay (its calls) with the recorded ones by their inputs.
// A loop may name its calls "item/0", "item/1" and so on. If it ranges over a map, its order
// differs in every replay, so an input can appear under another name than the recorded one. Such a
// call swaps names with the call that is recorded with its input. A swap neither adds nor removes a
// name, so no input runs twice.

// childTaskMatcher is the part of a history that finds recorded calls by their inputs. It is guarded by workflowRun.mu.
type childTaskMatcher struct {
	// toHistoryName maps the name that the handler gave a child task to the child's name in the
	// history. A name without an entry maps to itself.
	toHistoryName map[string]string
	// toHandlerName maps a child task's name in the history to the name that the handler gave it.
	toHandlerName map[string]string
	loopCalls     map[loopCallKey][]string
}

// loopCallKey identifies the recorded calls that have the same input, were started at the same time,
// and have names that differ only in their digits.
type loopCallKey struct {
	stem      string
	startTime int64 // when the child tasks were started, in Unix nanoseconds; 0 if in this attempt
	digest    uint64
}

func callID(name string) stepID { return stepID{kind: taskraftv1.StepKind_STEP_CALL, name: name} }

// nameStem returns name without its digits.
func nameStem(name string) string {
	return strings.Join(strings.FieldsFunc(name, unicode.IsDigit), "")
}

// claimCalls prepares the waits for a single child task, or for all children of a fan-out. It
// replaces the name of each with the name under which the history records its input, and marks that
// name as used. It returns an error if the handler has already used the name.
func (wf *workflowRun) claimCalls(calls []*taskraftv1.Park) error {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if len(calls) > 0 && calls[0].GetGroup() != "" {
		wf.matchFanOut(calls)
	} else if len(calls) > 0 {
		wf.matchLoopCall(calls[0])
	}
	for _, p := range calls {
		p.Name = wf.recordedName(p.GetName())
		if err := wf.claim(parkID(p)); err != nil {
			return err
		}
	}
	return nil
}

func (wf *workflowRun) recordedName(name string) string { return cmp.Or(wf.toHistoryName[name], name) }

// swapNames exchanges the history names of two child tasks. The child that the handler knows as
// name gets the history name recorded, which the handler must not have used yet. The child that had
// that history name gets the first child's former one.
func (wf *workflowRun) swapNames(name, recorded string) {
	owner := cmp.Or(wf.toHandlerName[recorded], recorded)
	vacated := wf.recordedName(name)
	mapPut(&wf.toHistoryName, owner, vacated)
	mapPut(&wf.toHandlerName, vacated, owner)
	mapPut(&wf.toHistoryName, name, recorded)
	mapPut(&wf.toHandlerName, recorded, name)
}

// matchFanOut handles a replay that passes the child tasks of a fan-out in another order. It gives
// each child that has moved the name under which the history records its input. Children with new
// inputs get the remaining names.
func (wf *workflowRun) matchFanOut(calls []*taskraftv1.Park) {
	var moved []*taskraftv1.Park
	unmatched := make(map[uint64][]string) // recorded names by digest
	for i := 0; ; i++ {
		name := wf.recordedName(fanOutName(calls[0].GetGroup(), i))
		digest := wf.inputDigests[name]
		// Stop only at the end of both lists, because the history may record more children for this
		// fan-out than the replay passes.
		if i >= len(calls) && digest == 0 {
			break
		}
		if wf.claimed[callID(name)] {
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
			wf.swapNames(p.GetName(), names[0])
			unmatched[p.GetInputDigest()] = names[1:]
		}
	}
}

// matchLoopCall handles a single child task whose input differs from the one recorded under its
// name. If the history records that input under a name that differs only in its digits, the child
// gets that name.
//
// Both children must have been started at the same time. In a loop that starts one child after
// another, the inputs may contain the current time, and could then equal the recorded input of a
// later child by chance.
func (wf *workflowRun) matchLoopCall(p *taskraftv1.Park) {
	own := wf.recordedName(p.GetName())
	if digest := wf.inputDigests[own]; digest == 0 || digest == p.GetInputDigest() || wf.claimed[callID(own)] {
		return
	}
	if wf.loopCalls == nil {
		wf.indexLoopCalls()
	}
	key := wf.makeLoopCallKey(own, p.GetInputDigest())
	for len(wf.loopCalls[key]) > 0 {
		name := wf.loopCalls[key][0]
		wf.loopCalls[key] = wf.loopCalls[key][1:]
		if !wf.claimed[callID(name)] {
			wf.swapNames(p.GetName(), name)
			return
		}
	}
}

func (wf *workflowRun) indexLoopCalls() {
	wf.loopCalls = make(map[loopCallKey][]string)
	for name, digest := range wf.inputDigests {
		key := wf.makeLoopCallKey(name, digest)
		wf.loopCalls[key] = append(wf.loopCalls[key], name)
	}
	for _, names := range wf.loopCalls {
		slices.Sort(names) // makes the matching independent of map order
	}
}

func (wf *workflowRun) makeLoopCallKey(name string, digest uint64) loopCallKey {
	since := wf.openWaits[callID(name)].GetSince()
	if done, _ := wf.history.find(callID(name)); done != nil {
		since = done.GetSince()
	}
	return loopCallKey{stem: nameStem(name), startTime: since.AsTime().UnixNano(), digest: digest}
}
