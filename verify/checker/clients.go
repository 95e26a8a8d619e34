package checker

import (
	"cmp"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// checkSubmits checks that all acknowledgements of a submit name the same task, and that different
// submits get different tasks (S3).
func (r *Report) checkSubmits(h *History) {
	tasks, submits := make(map[string]uint64), make(map[uint64]string)
	for _, op := range h.Ops {
		if op.Kind != "submit" || op.Outcome != OK {
			continue
		}
		r.Counts["acknowledged"]++
		intent := op.intentKey()
		if old := tasks[intent]; old != 0 && old != op.Task {
			r.add("S3", "request %s was told to be task %d and task %d", intent, old, op.Task)
		}
		if old, known := submits[op.Task]; known && old != intent {
			r.add("S3", "task %d was told to request %s and to request %s", op.Task, old, intent)
		}
		tasks[intent], submits[op.Task] = op.Task, intent
	}
}

// intentKey identifies a submit across its retries.
func (op *Op) intentKey() string { return cmp.Or(op.Intent, op.Request) }

// checkAcknowledged compares the responses that clients received with the log.
func (r *Report) checkAcknowledged(h *History, log []Entry) {
	submitted := make(map[uint64]Event)
	submitIndex := make(map[uint64]uint64)
	for _, e := range log {
		for _, v := range e.Events {
			if v.Kind == "submitted" {
				submitted[v.Task], submitIndex[v.Task] = v, e.Index
			}
		}
	}
	outcomes := make(map[string]string) // the outcome of each submit, by intent key
	for _, op := range h.Ops {
		if op.Kind != "submit" {
			continue
		}
		outcomes[op.intentKey()] = op.Outcome
		if op.Outcome != OK {
			continue
		}
		v, inLog := submitted[op.Task]
		switch {
		case !inLog:
			r.add("S1", "task %d was acknowledged to %s and is not in the log", op.Task, op.Client)
		case v.RequestID != op.Request:
			r.add("S3", "task %d was acknowledged for request %s and is of %s", op.Task, op.Request, v.RequestID)
		case v.Intent != op.Intent:
			r.add("S3", "task %d was acknowledged for submit %s and is of %s", op.Task, op.Intent, v.Intent)
		case op.Index != 0 && op.Index < submitIndex[op.Task]:
			r.add("S1", "task %d was acknowledged at entry %d, before it entered at %d", op.Task, op.Index, submitIndex[op.Task])
		}
	}
	for id, v := range submitted {
		switch outcome := outcomes[cmp.Or(v.Intent, v.RequestID)]; {
		case v.Schedule != "", v.Follows != 0:
		case outcome == "":
			r.add("S2", "task %d (request %q) was submitted by nobody", id, v.RequestID)
		case outcome == Fail:
			r.add("S2", "task %d (request %q) is in the log, and its submitter was told that it is not", id, v.RequestID)
		}
	}
}

// checkFreshness checks that no response has a lower log index than a response that arrived before
// the call started (S12). This finds most stale reads without searching for a linearization.
func (r *Report) checkFreshness(h *History) {
	var byCall []Op
	for _, op := range h.Ops {
		if op.Outcome == OK && op.Index != 0 {
			byCall = append(byCall, op)
		}
	}
	byReturn := slices.Clone(byCall)
	slices.SortFunc(byCall, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	slices.SortFunc(byReturn, func(a, b Op) int { return cmp.Compare(a.Return, b.Return) })
	var newest Op
	for _, op := range byCall {
		for ; len(byReturn) > 0 && byReturn[0].Return < op.Call; byReturn = byReturn[1:] {
			if byReturn[0].Index > newest.Index {
				newest = byReturn[0]
			}
		}
		if op.Index < newest.Index {
			r.add("S12", "%s of task %d by %s was answered with entry %d, after %s of task %d by %s had been with entry %d",
				op.Kind, op.Task, op.Client, op.Index, newest.Kind, newest.Task, newest.Client, newest.Index)
		}
		r.Counts["answer with an index"]++
	}
}

// checkStableResults checks that the state and result of a finished task do not change during the
// rest of the run (S5).
func (r *Report) checkStableResults(h *History) {
	type end struct{ state, result string }
	ends := make(map[uint64]end)
	observe := func(task uint64, e end) {
		if !isTerminal(e.state) {
			return
		}
		if old, seen := ends[task]; seen && old != e {
			r.add("S5", "task %d said %v, and then %v", task, old, e)
		}
		ends[task] = e
	}
	ops := slices.Clone(h.Ops)
	slices.SortStableFunc(ops, func(a, b Op) int { return cmp.Compare(a.Return, b.Return) })
	for _, op := range ops {
		if op.Kind == "get" && op.Outcome == OK {
			observe(op.Task, end{op.State, op.Result})
		}
	}
	for _, f := range h.Finals {
		observe(f.Task, end{f.State, f.Result})
	}
}

func isTerminal(state string) bool {
	return state == "SUCCEEDED" || state == "DEAD" || state == "CANCELLED"
}

// taskView is the state of a task in the linearizability model. Attempts start and end without a
// client's call, so all unfinished states count as one.
type taskView struct {
	exists  bool
	outcome string // the state and result, or "" until the task has finished
}

// checkLinearizable searches, for each task, for an order of all its calls in which each response
// is consistent with the earlier calls (S12).
func (r *Report) checkLinearizable(h *History) {
	byTask := make(map[uint64][]porcupine.Operation)
	lastReturn := int64(0)
	for _, op := range h.Ops {
		lastReturn = max(lastReturn, op.Return)
	}
	clients := make(map[string]int)
	for _, op := range h.Ops {
		if op.Task == 0 || op.Outcome == Fail || (op.Outcome == Maybe && op.Kind == "get") {
			continue
		}
		if _, known := clients[op.Client]; !known {
			clients[op.Client] = len(clients)
		}
		until := op.Return
		if op.Outcome == Maybe {
			until = lastReturn + 1
		}
		byTask[op.Task] = append(byTask[op.Task], porcupine.Operation{ClientId: clients[op.Client], Input: op, Call: op.Call, Output: op, Return: until})
	}
	spec := taskModel()
	m := spec.ToModel()
	for task, ops := range byTask {
		r.Counts["task with calls"]++
		if res := porcupine.CheckOperationsTimeout(m, ops, 10*time.Second); res != porcupine.Ok {
			r.add("S12", "the %d calls about task %d have no order (%s)", len(ops), task, res)
		}
	}
}

func taskModel() porcupine.NondeterministicModel {
	return porcupine.NondeterministicModel{
		Init: func() []any { return []any{taskView{}} },
		Step: func(state, input, _ any) []any {
			s, op := state.(taskView), input.(Op)
			switch op.Kind {
			case "submit":
				return []any{taskView{exists: true, outcome: s.outcome}}
			case "get":
				if !s.exists {
					return nil
				}
				if !isTerminal(op.State) {
					if s.outcome != "" {
						return nil
					}
					return []any{s}
				}
				end := op.State + " " + op.Result
				if s.outcome != "" && s.outcome != end {
					return nil
				}
				return []any{taskView{true, end}}
			}
			if !s.exists && op.Outcome == OK {
				return nil
			}
			// The call is a cancel. It leaves this state unchanged, because only later reads reveal
			// its effect.
			return []any{s}
		},
		Equal: func(a, b any) bool { return a == b },
	}
}

// checkExclusive checks that the executions of a task start in the order of their fencing tokens
// (S6), and do not overlap (S7). A worker that was killed, frozen or partitioned is exempt. It may
// still have been running, or appear so, and when it resumes it may start an attempt that it has
// already lost.
func (r *Report) checkExclusive(h *History) {
	byTask := make(map[uint64][]Run)
	for _, run := range h.Runs {
		byTask[run.Task] = append(byTask[run.Task], run)
	}
	for task, runs := range byTask {
		slices.SortFunc(runs, func(a, b Run) int { return cmp.Compare(a.Fence, b.Fence) })
		r.checkOneCompletion(task, runs)
		for i, newer := range runs[1:] {
			older := runs[i]
			r.Counts["execution again"]++
			switch {
			case older.Fence == newer.Fence:
				r.add("S6", "task %d ran twice under fence %d", task, older.Fence)
			case wasHitByFault(h.Faults, older.Worker, min(older.Start, newer.Start), max(older.Start, newer.Start)):
			case older.Start > newer.Start:
				r.add("S6", "task %d ran under fence %d after %d", task, older.Fence, newer.Fence)
			case older.End == 0 || older.End > newer.Start:
				r.add("S7", "task %d ran on %s under fence %d while %s was still at it under %d", task, newer.Worker, newer.Fence, older.Worker, older.Fence)
			}
		}
	}
}

// checkOneCompletion checks that the masters accepted the completion of at most one execution of a
// task (S4).
func (r *Report) checkOneCompletion(task uint64, runs []Run) {
	confirmedFence := uint64(0)
	for _, run := range runs {
		if !run.Confirmed {
			continue
		}
		r.Counts["confirmed"]++
		if confirmedFence != 0 && confirmedFence != run.Fence {
			r.add("S4", "task %d was confirmed as completed under fence %d and under fence %d", task, confirmedFence, run.Fence)
		}
		confirmedFence = run.Fence
	}
}

func wasHitByFault(faults []Fault, worker string, from, to int64) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool {
		return f.Target == worker && f.Start <= to && (f.End == 0 || f.End >= from)
	})
}

// checkFinals checks that every acknowledged task has finished by the end of the run, and still
// exists unless it was deleted (L1, S1).
func (r *Report) checkFinals(h *History) {
	finals := make(map[uint64]Final)
	for _, f := range h.Finals {
		finals[f.Task] = f
	}
	deleted := make(map[uint64]bool)
	for _, t := range h.Archived {
		deleted[t.Task] = t.Deletion == OK || t.Deletion == Maybe
	}
	for _, run := range h.Runs {
		if f, read := finals[run.Task]; run.Confirmed && read && f.State != "SUCCEEDED" {
			r.add("S5", "task %d was confirmed as completed under fence %d and is %q at the end", run.Task, run.Fence, f.State)
		}
	}
	for _, op := range h.Ops {
		if op.Kind != "submit" || op.Outcome != OK {
			continue
		}
		f, read := finals[op.Task]
		switch {
		case !read:
			r.add("vacuity", "task %d was not read at the end", op.Task)
		case f.Gone && deleted[op.Task]:
		case f.Gone:
			r.add("S1", "task %d was acknowledged, and at the end the leader does not know it", op.Task)
		case !isTerminal(f.State):
			r.add("L1", "task %d is %s at the end", op.Task, f.State)
		}
	}
}
