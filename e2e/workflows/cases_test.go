package workflows

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var cases = map[string]func(*run){
	"all of several waits":                  allOf,
	"a replay decides a race the same":      race,
	"a timeout cancels its children":        timeout,
	"lost races leave signals alone":        votes,
	"a signal after a timeout":              signalAfterTimeout,
	"a fan-out with large results":          func(r *run) { fanOut(r, 30, 50_000, false) },
	"a fan-out in the language's own form":  func(r *run) { fanOut(r, 100, 1, true) },
	"a fan-out keeps its limit":             limit,
	"a fan-out in another order":            func(r *run) { reordered(r, false) },
	"numbered calls in another order":       func(r *run) { reordered(r, true) },
	"a step's policy":                       policy,
	"a saga that succeeds undoes nothing":   sagaSucceeds,
	"a saga undoes after a failed child":    sagaAfterChild,
	"a compensated saga does not continue":  sagaAfterStep,
	"a retry does not ship after a refund":  func(r *run) { lostRefund(r, "plain") },
	"a retried saga goes on compensating":   func(r *run) { lostRefund(r, "saga") },
	"a saga stops its other branches":       sagaBranches,
	"a step is recorded beside an error":    stepBesideError,
	"a saga undoes an unnoticed child":      unnoticedChild,
	"a child is cancelled before a step":    cancelBeforeStep,
	"a signal wait has its own timeout":     func(r *run) { r.succeeds(r.start("impatient", nil), `"timed out"`) },
	"a refund keeps a failed child":         func(r *run) { markedRefund(r, "child") },
	"a refund keeps a timeout":              func(r *run) { markedRefund(r, "signal") },
	"a refund keeps a failed fan-out":       func(r *run) { markedRefund(r, "fan") },
	"a compensation's name is used twice":   repeatedCompensation,
	"an unrecordable result is no failure":  func(r *run) { r.dies(r.start("unrecordable", nil), "charge") },
	"an unsafe fallback causes a warning":   unsafeFallback,
	"a child after a compensated saga":      func(r *run) { r.succeeds(r.start("afterwards", nil), `"x"`) },
	"a restart keeps signals":               restart,
	"a chain":                               chain,
	"a fan-in":                              fanIn,
	"on_dead reads the failure":             onDead,
	"ordinary IO beside a wait":             ordinaryIO,
	"sleeps are not shortened":              longSleeps,
	"the limit is checked before an effect": full,
}

func allOf(r *run) {
	id := r.start("all", nil)
	a, b := r.waitsFor(id, "a"), r.waitsFor(id, "b")
	r.hasStep(id, "rested")
	r.signal(id, "go", "g")
	r.signal(b.GetTask(), "open", "b")
	r.hasStep(id, "b")
	r.signal(a.GetTask(), "open", "a")
	r.succeeds(id, `["a","b","g","rested"]`)
	r.did(id, "rested")
}

func race(r *run) {
	id := r.start("race", nil)
	r.waitsFor(id, "reject")
	r.signal(id, "reject", true)
	r.signal(id, "approve", true)
	r.waitsFor(id, "finish")
	r.signal(id, "finish", true)
	r.succeeds(id, `"reject"`)
	r.did(id, "reject")
}

func timeout(r *run) {
	id := r.start("timeout", nil)
	r.waitsFor(id, "finish")
	children := 0
	for _, s := range r.until(id, "record", func(*taskraftv1.Task) bool { return true }).GetSteps() {
		if s.GetTask() != 0 {
			children++
			r.ends(s.GetTask(), taskraftv1.TaskState_CANCELLED)
		}
	}
	if children != 2 {
		r.Errorf("%d children were cancelled, want 2", children)
	}
	r.signal(id, "finish", true)
	r.succeeds(id, `"timed out"`)
}

func votes(r *run) {
	id := r.start("votes", nil)
	r.hasStep(id, "tick 2")
	r.signal(id, "vote", 1, "of the wrong form", 2, 2)
	r.succeeds(id, `[1,2,2]`)
}

func signalAfterTimeout(r *run) {
	id := r.start("patience", nil)
	r.hasStep(id, "word")
	r.signal(id, "word", "late")
	r.succeeds(id, `["none","late"]`)
}

func fanOut(r *run, n, size int, native bool) {
	r.succeeds(r.start("fan", map[string]any{"n": n, "size": size, "limit": 100, "native": native}), fmt.Sprint(n*size))
}

// reordered runs a handler that starts its children in another order in each replay, and fails once to get a replay.
func reordered(r *run, native bool) {
	t := r.task("reordered", native)
	t.MaxAttempts, t.BackoffBase, t.BackoffMax = 3, 10*time.Millisecond, 10*time.Millisecond
	r.succeeds(r.submit(t), `["1 x","2 xx","2 xx","3 xxx","4 xxxx"]`)
}

// fullQueue limits the queue, so no other case can run beside it. The large fan-out takes several messages.
func fullQueue(r *run) {
	limit := func(tasks uint64) {
		_, err := r.site.client.UpdateQueue(r.ctx, r.queue, client.QueueSettings{MaxTasks: &tasks})
		must(r.T, err)
	}
	defer limit(1_000_000)
	limit(1)
	id := r.start("limited", nil)
	for i := range 3 {
		gate := r.waitsFor(id, fmt.Sprint("gate/", i)).GetTask()
		r.until(id, "wait for room", func(t *taskraftv1.Task) bool {
			return len(t.GetWaits()) == 1 && (i == 2 || t.GetHeldBy() == "queue_full" && t.GetFullQueue() == r.queue)
		})
		r.signal(gate, "open", fmt.Sprint(i))
	}
	r.succeeds(id, `["0","1","2"]`)
	fanOut(r, 10, 1, true)
	reordered(r, false)
	limit(400)
	fanOut(r, 1100, 1, false)
}

func limit(r *run) {
	id := r.start("limited", nil)
	var gates []uint64
	for i := range 3 {
		gates = append(gates, r.waitsFor(id, fmt.Sprint("gate/", i)).GetTask())
	}
	for i, gate := range gates {
		r.waitsFor(gate, "open")
		for _, later := range gates[i+1:] {
			r.until(later, "waiting child", func(t *taskraftv1.Task) bool { return t.GetAttempts() == 0 })
		}
		r.signal(gate, "open", fmt.Sprint(i))
	}
	r.succeeds(id, `["0","1","2"]`)
}

func policy(r *run) {
	id := r.start("policy", nil)
	r.succeeds(id, `["flaky","timed out","slow"]`)
	r.did(id, "flaky", "flaky", "flaky", "slow")
}

func saga(r *run, how string) uint64 {
	t := r.task("saga", how)
	t.MaxAttempts, t.BackoffBase, t.BackoffMax = 3, 10*time.Millisecond, 10*time.Millisecond
	return r.submit(t)
}

func sagaSucceeds(r *run) {
	id := saga(r, "well")
	r.succeeds(id, `"x"`)
	r.did(id, "charge", "reserve", "reserve")
}

func sagaAfterChild(r *run) {
	id := saga(r, "child")
	r.dies(id, "no such size")
	r.did(id, "charge", "reserve", "reserve", "release", "refund", "refund")
}

// The step would succeed the second time, when the failed refund has the handler run again.
func sagaAfterStep(r *run) {
	id := saga(r, "step")
	if task, err := r.site.client.Wait(r.ctx, id); err == nil && r.disturbed() && task.GetState() == taskraftv1.TaskState_SUCCEEDED {
		r.did(id, "charge", "reserve", "ship") // killed before the failure was recorded
		return
	}
	r.dies(id, "no such address")
	r.did(id, "charge", "reserve", "reserve", "ship", "release", "refund", "refund")
}

// The refund reaches the bank, but fails. Shipping would succeed if it were tried again.
func lostRefund(r *run, how string) {
	if r.disturbed() {
		r.Skip("a kill would repeat the refund before the retry")
	}
	id := r.start("lost", how)
	r.dies(id, "reset")
	_, err := r.site.client.Retry(r.ctx, id)
	must(r.T, err)
	if how == "saga" {
		r.dies(id, "no such address")
		r.did(id, "check", "refund", "refund")
		return
	}
	r.succeeds(id, `"refund"`)
	r.did(id, "ship", "refund", "refund")
}

func markedRefund(r *run, how string) {
	if r.disturbed() {
		r.Skip("a kill would repeat the refund before the retry")
	}
	id := r.start("lost", how)
	r.dies(id, "reset")
	r.hasStep(id, "refund (started)")
	_, err := r.site.client.Retry(r.ctx, id)
	must(r.T, err)
	r.succeeds(id, `"refund"`)
	r.did(id, "refund", "refund")
}

func repeatedCompensation(r *run) {
	id := r.start("twice", nil)
	r.dies(id, "used twice")
	r.did(id, "charge a", "charge b", "refund b", "refund a")
}

// The fallback keeps running, so that its live output can be read.
func unsafeFallback(r *run) {
	id := r.start("fallback", nil)
	var text strings.Builder
	for update, err := range r.site.client.Follow(r.ctx, id) {
		must(r.T, err)
		for _, out := range update.Output {
			text.Write(out.Data)
		}
		if strings.Contains(text.String(), "failed and runs again in a replay") {
			_, _, err := r.site.client.Cancel(r.ctx, id, "the warning was read")
			must(r.T, err)
			return
		}
	}
	r.Errorf("got the output %q, want a warning", text.String())
}

// cancelledBefore checks that the masters had cancelled a call when they recorded a step.
func cancelledBefore(r *run, task *taskraftv1.Task, call, step string) {
	r.Helper()
	at := func(name string) int {
		return slices.IndexFunc(task.GetSteps(), func(s *taskraftv1.Step) bool { return s.GetName() == name })
	}
	if at(call) < 0 || at(call) > at(step) {
		r.Fatalf("%s was not cancelled before %s: %v", call, step, task.GetSteps())
	}
	r.ends(task.GetSteps()[at(call)].GetTask(), taskraftv1.TaskState_CANCELLED)
}

// The invoice fails while one branch is packing, and another waits for a child.
func sagaBranches(r *run) {
	if r.disturbed() {
		r.Skip("a kill would break off the packing")
	}
	id := r.start("branches", nil)
	cancelledBefore(r, r.dies(id, "no such customer"), "courier", "unpack")
	r.did(id, "pack", "invoice", "packed", "unpack", "refund")
}

// The stock check fails while the charge is running.
func stepBesideError(r *run) {
	if r.disturbed() {
		r.Skip("a kill would break off the charge")
	}
	id := r.start("beside", nil)
	r.hasStep(id, "check")
	r.allow(id, "answer")
	r.dies(id, "no stock")
	_, err := r.site.client.Retry(r.ctx, id)
	must(r.T, err)
	r.succeeds(id, `"ordered"`)
	r.did(id, "charge", "check", "answer", "charged", "check")
}

// The child succeeds while a step is running, so the attempt in which that step fails does not see it.
func unnoticedChild(r *run) {
	if r.disturbed() {
		r.Skip("a kill would make the task run alone, so that the only worker could not run its child")
	}
	id := r.start("unnoticed", nil)
	r.hasStep(id, "charge")
	r.allow(id, "fail")
	r.dies(id, "sold out")
	r.did(id, "fail", "refund")
}

func cancelBeforeStep(r *run) {
	id := r.start("late", nil)
	r.waitsFor(id, "finish")
	cancelledBefore(r, r.until(id, "record", func(*taskraftv1.Task) bool { return true }), "ship", "refund")
	r.signal(id, "finish", true)
	r.succeeds(id, `"refund"`)
	r.did(id, "refund")
}

func restart(r *run) {
	id := r.start("counter", 0)
	r.signal(id, "add", 1, 2, 0)
	r.succeeds(id, `3`)
	r.did(id, "count 0", "count 1", "count 3")
	if keys := slices.CompactFunc(r.effects(id), func(a, b effect) bool { return a.key == b.key }); len(keys) != 3 {
		r.Errorf("want a new key after each restart: %v", keys)
	}
}

func chain(r *run) {
	tasks := []client.Task{r.task("add", 1)}
	for i := range uint32(5) {
		tasks = append(tasks, r.task("add", 1))
		tasks[i+1].AfterItems = []uint32{i}
	}
	receipts, err := r.site.client.SubmitMany(r.ctx, tasks)
	must(r.T, err)
	r.succeeds(receipts[5].ID, `6`)
}

// labelled returns a callback, and a function that waits for its id.
func labelled(r *run, t client.Task) (client.Task, func() uint64) {
	t.Labels = map[string]string{"callback": fmt.Sprint(time.Now().UnixNano(), r.queue)}
	return t, func() (id uint64) {
		must(r.T, localcluster.Poll(r.ctx, 50*time.Millisecond, "callback", func() bool {
			for found := range r.site.client.List(r.ctx, client.TaskFilter{Labels: t.Labels}.String()) {
				id = found.GetId()
			}
			return id != 0
		}))
		return id
	}
}

// More tasks than fit on a page of inputs.
func fanIn(r *run) {
	sum, await := labelled(r, r.task("add", 0))
	_, err := r.site.client.SubmitBatch(r.ctx, client.Batch{Tasks: slices.Repeat([]client.Task{r.task("add", 1)}, 1001), OnSuccess: []client.Task{sum}})
	must(r.T, err)
	r.succeeds(await(), `1001`)
}

func onDead(r *run) {
	mourn, await := labelled(r, r.task("mourn", nil))
	t := r.task("pad", -1)
	t.OnDead = []client.Task{mourn}
	r.submit(t)
	r.succeeds(await(), `["DEAD -1 no such size"]`)
}

func ordinaryIO(r *run) {
	id := r.start("io", nil)
	r.hasStep(id, "ask")
	r.signal(id, "answer", "yes")
	r.succeeds(id, `"yes"`)
}

func longSleeps(r *run) {
	w := r.waitsFor(r.start("years", 7), "keep")
	if got := w.GetUntil().AsTime().Sub(w.GetSince().AsTime()); got != 7*365*24*time.Hour {
		r.Errorf("seven years last %v", got)
	}
	r.dies(r.start("years", 200), "at most 100 years")
}

func full(r *run) {
	id := r.start("full", nil)
	var recorded []string
	for _, s := range r.dies(id, "was not started").GetSteps() {
		if s.GetError() == "" && !strings.HasPrefix(s.GetName(), "refund") {
			recorded = append(recorded, s.GetName())
		}
	}
	r.did(id, append(recorded, "refund")...)
}
