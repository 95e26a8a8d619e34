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

// workflowCases maps the name of each case to its function. Every case runs in every language.
var workflowCases = map[string]func(*caseRun){
	"all of several waits":                  testAllOfSeveralWaits,
	"a replay decides a race the same":      testReplayKeepsRaceWinner,
	"a timeout cancels its children":        testTimeoutCancelsChildren,
	"lost races leave signals alone":        testLostRacesKeepSignals,
	"a signal after a timeout":              testSignalAfterTimeout,
	"a fan-out with large results":          func(r *caseRun) { testFanOut(r, 30, 50_000, false) },
	"a fan-out in the language's own form":  func(r *caseRun) { testFanOut(r, 100, 1, true) },
	"a fan-out keeps its limit":             testFanOutLimit,
	"a fan-out in another order":            func(r *caseRun) { testReorderedChildren(r, false) },
	"numbered calls in another order":       func(r *caseRun) { testReorderedChildren(r, true) },
	"a step's policy":                       testStepPolicy,
	"a saga that succeeds undoes nothing":   testSagaSucceeds,
	"a saga undoes after a failed child":    testSagaUndoesAfterFailedChild,
	"a compensated saga does not continue":  testCompensatedSagaDoesNotContinue,
	"a retry does not ship after a refund":  func(r *caseRun) { testRetryAfterFailedRefund(r, "plain") },
	"a retried saga goes on compensating":   func(r *caseRun) { testRetryAfterFailedRefund(r, "saga") },
	"a saga stops its other branches":       testSagaStopsOtherBranches,
	"a step is recorded beside an error":    testStepRecordedDespiteConcurrentError,
	"a saga undoes an unnoticed child":      testSagaUndoesUnobservedChild,
	"a child is cancelled before a step":    testCancelPrecedesStep,
	"a signal wait has its own timeout":     func(r *caseRun) { r.expectResult(r.start("impatient", nil), `"timed out"`) },
	"a refund keeps a failed child":         func(r *caseRun) { testStartedRefundKeepsFailure(r, "child") },
	"a refund keeps a timeout":              func(r *caseRun) { testStartedRefundKeepsFailure(r, "signal") },
	"a refund keeps a failed fan-out":       func(r *caseRun) { testStartedRefundKeepsFailure(r, "fan") },
	"a compensation's name is used twice":   testDuplicateCompensationName,
	"an unrecordable result is no failure":  func(r *caseRun) { r.expectDead(r.start("unrecordable", nil), "charge") },
	"no fallback after an unrecorded error": testUnsafeFallbackDoesNotRun,
	"a cancelled saga compensates":          testCancelledSagaCompensates,
	"a child compensates before its parent": testChildCompensatesFirst,
	"a saga is cancelled in its last step":  testSagaCancelledInItsLastStep,
	"a killed saga does not compensate":     testKilledSagaDoesNotCompensate,
	"failed undo: retry":                    func(r *caseRun) { testRetryRepeatsCompensation(r, "plain") },
	"failed undo: retry with a policy":      func(r *caseRun) { testRetryRepeatsCompensation(r, "policy") },
	"failed undo: caught":                   func(r *caseRun) { testCaughtCompensationFailure(r, "caught") },
	"failed undo: caught with a policy":     func(r *caseRun) { testCaughtCompensationFailure(r, "caught policy") },
	"a saga in a step stops its task":       func(r *caseRun) { testSagaInStep(r, "in a step") },
	"a caught saga in a step stops too":     func(r *caseRun) { testSagaInStep(r, "caught in a step") },
	"failed undo: cancelled":                func(r *caseRun) { testCancellationAfterFailedCompensation(r, "caught") },
	"failed undo: cancelled with a policy":  func(r *caseRun) { testCancellationAfterFailedCompensation(r, "caught policy") },
	"failed undo: retry of a child":         func(r *caseRun) { testRetryRepeatsCompensationOfChild(r, 0, false) },
	"failed undo: retry of the parent":      func(r *caseRun) { testRetryRepeatsCompensationOfChild(r, 0, true) },
	"failed undo: retry of the grandparent": func(r *caseRun) { testRetryRepeatsCompensationOfChild(r, 2, true) },
	"successors lose no event":              testSuccessorsLoseNoEvent,
	"a child after a compensated saga":      func(r *caseRun) { r.expectResult(r.start("afterwards", nil), `"x"`) },
	"a restart keeps signals":               testRestartKeepsSignals,
	"all SDKs restart at the same point":    testShouldRestart,
	"a rejected request has no effect":      testRejectedRequestHasNoEffect,
	"a rejection after a failed step":       testRejectionAfterFailedStep,
	"a chain":                               testChain,
	"a fan-in":                              testFanIn,
	"on_dead reads the failure":             testOnDeadReadsFailure,
	"ordinary IO beside a wait":             testOrdinaryIODuringWait,
	"sleeps are not shortened":              testLongSleeps,
	"the limit is checked before an effect": testHistoryLimitCheckedBeforeEffect,
}

func testAllOfSeveralWaits(r *caseRun) {
	id := r.start("all", nil)
	a, b := r.awaitOpenWait(id, "a"), r.awaitOpenWait(id, "b")
	r.awaitStep(id, "rested")
	r.signal(id, "go", "g")
	r.signal(b.GetTask(), "open", "b")
	r.awaitStep(id, "b")
	r.signal(a.GetTask(), "open", "a")
	r.expectResult(id, `["a","b","g","rested"]`)
	r.expectEffects(id, "rested")
}

func testReplayKeepsRaceWinner(r *caseRun) {
	id := r.start("race", nil)
	r.awaitOpenWait(id, "reject")
	r.signal(id, "reject", true)
	r.signal(id, "approve", true)
	r.awaitOpenWait(id, "finish")
	r.signal(id, "finish", true)
	r.expectResult(id, `"reject"`)
	r.expectEffects(id, "reject")
}

func testTimeoutCancelsChildren(r *caseRun) {
	id := r.start("timeout", nil)
	r.awaitOpenWait(id, "finish")
	children := 0
	for _, s := range r.awaitTask(id, "record", func(*taskraftv1.Task) bool { return true }).GetSteps() {
		if s.GetTask() != 0 {
			children++
			r.awaitState(s.GetTask(), taskraftv1.TaskState_CANCELLED)
		}
	}
	if children != 2 {
		r.Errorf("%d children were cancelled, want 2", children)
	}
	r.signal(id, "finish", true)
	r.expectResult(id, `"timed out"`)
}

func testLostRacesKeepSignals(r *caseRun) {
	id := r.start("votes", nil)
	r.awaitStep(id, "tick 2")
	r.signal(id, "vote", 1, "of the wrong form", 2, 2)
	r.expectResult(id, `[1,2,2]`)
}

func testSignalAfterTimeout(r *caseRun) {
	id := r.start("patience", nil)
	r.awaitStep(id, "word")
	r.signal(id, "word", "late")
	r.expectResult(id, `["none","late"]`)
}

// testFanOut runs a fan-out of n child tasks, each with a result of size bytes. If native is set,
// the handler uses the language's own concurrency instead of the SDK's fan-out helper.
func testFanOut(r *caseRun, n, size int, native bool) {
	r.expectResult(r.start("fan", map[string]any{"n": n, "size": size, "limit": 100, "native": native}), fmt.Sprint(n*size))
}

// testReorderedChildren runs a handler that starts its children in a different order in each
// attempt. The handler fails once, to force a replay.
func testReorderedChildren(r *caseRun, native bool) {
	t := r.newTask("reordered", native)
	t.MaxAttempts = 3
	t.BackoffBase = 10 * time.Millisecond
	t.BackoffMax = 10 * time.Millisecond
	r.expectResult(r.submit(t), `["1 x","2 xx","2 xx","3 xxx","4 xxxx"]`)
}

// testFullQueue limits the number of tasks in the queue, so no other case may run concurrently. Its
// large fan-out needs several messages.
func testFullQueue(r *caseRun) {
	setMaxTasks := func(tasks uint64) {
		_, err := r.env.client.UpdateQueue(r.ctx, r.queue, client.QueueSettings{MaxTasks: &tasks})
		must(r.T, err)
	}
	defer setMaxTasks(1_000_000)
	setMaxTasks(1)
	id := r.start("limited", nil)
	for i := range 3 {
		gate := r.awaitOpenWait(id, fmt.Sprint("gate/", i)).GetTask()
		r.awaitTask(id, "wait for room", func(t *taskraftv1.Task) bool {
			return len(t.GetWaits()) == 1 && (i == 2 || (t.GetHeldBy() == "queue_full" && t.GetFullQueue() == r.queue))
		})
		r.signal(gate, "open", fmt.Sprint(i))
	}
	r.expectResult(id, `["0","1","2"]`)
	testFanOut(r, 10, 1, true)
	testReorderedChildren(r, false)
	setMaxTasks(400)
	testFanOut(r, 1100, 1, false)
}

func testFanOutLimit(r *caseRun) {
	id := r.start("limited", nil)
	var gates []uint64
	for i := range 3 {
		gates = append(gates, r.awaitOpenWait(id, fmt.Sprint("gate/", i)).GetTask())
	}
	for i, gate := range gates {
		r.awaitOpenWait(gate, "open")
		for _, later := range gates[i+1:] {
			r.awaitTask(later, "waiting child", func(t *taskraftv1.Task) bool { return t.GetAttempts() == 0 })
		}
		r.signal(gate, "open", fmt.Sprint(i))
	}
	r.expectResult(id, `["0","1","2"]`)
}

func testStepPolicy(r *caseRun) {
	id := r.start("policy", nil)
	r.expectResult(id, `["flaky","timed out","slow"]`)
	r.expectEffects(id, "flaky", "flaky", "flaky", "slow")
}

func submitSaga(r *caseRun, mode string) uint64 {
	t := r.newTask("saga", mode)
	t.MaxAttempts = 3
	t.BackoffBase = 10 * time.Millisecond
	t.BackoffMax = 10 * time.Millisecond
	return r.submit(t)
}

func testSagaSucceeds(r *caseRun) {
	id := submitSaga(r, "well")
	r.expectResult(id, `"x"`)
	r.expectEffects(id, "charge", "reserve", "reserve")
}

func testSagaUndoesAfterFailedChild(r *caseRun) {
	id := submitSaga(r, "child")
	r.expectDead(id, "no such size")
	r.expectEffects(id, "charge", "reserve", "reserve", "release", "refund", "refund")
}

// testCompensatedSagaDoesNotContinue checks that a saga does not move forward again once it has
// started to compensate. The failed refund causes a replay, in which the failed step would succeed.
func testCompensatedSagaDoesNotContinue(r *caseRun) {
	id := submitSaga(r, "step")
	if task, err := r.env.client.Wait(r.ctx, id); err == nil && r.isUnderKills() && task.GetState() == taskraftv1.TaskState_SUCCEEDED {
		r.expectEffects(id, "charge", "reserve", "ship") // the worker was killed before the failure was recorded
		return
	}
	r.expectDead(id, "no such address")
	r.expectEffects(id, "charge", "reserve", "reserve", "ship", "release", "refund", "refund")
}

// testRetryAfterFailedRefund retries a task whose refund took effect but then reported an error.
// The retry must not ship the order, although shipping would succeed this time.
func testRetryAfterFailedRefund(r *caseRun, mode string) {
	if r.isUnderKills() {
		r.Skip("a kill would repeat the refund before the retry")
	}
	id := r.start("lost", mode)
	r.expectDead(id, "reset")
	_, err := r.env.client.Retry(r.ctx, id)
	must(r.T, err)
	if mode == "saga" {
		r.expectDead(id, "no such address")
		r.expectEffects(id, "check", "refund", "refund")
		return
	}
	r.expectResult(id, `"refund"`)
	r.expectEffects(id, "ship", "refund", "refund")
}

// testStartedRefundKeepsFailure retries a task whose refund failed after a failed child, wait or
// fan-out. Because the refund's start is recorded, the retry must keep that earlier failure and
// repeat only the refund.
func testStartedRefundKeepsFailure(r *caseRun, mode string) {
	if r.isUnderKills() {
		r.Skip("a kill would repeat the refund before the retry")
	}
	id := r.start("lost", mode)
	r.expectDead(id, "reset")
	r.awaitStep(id, "refund (started)")
	_, err := r.env.client.Retry(r.ctx, id)
	must(r.T, err)
	r.expectResult(id, `"refund"`)
	r.expectEffects(id, "refund", "refund")
}

func testDuplicateCompensationName(r *caseRun) {
	id := r.start("twice", nil)
	r.expectDead(id, "used twice")
	r.expectEffects(id, "charge a", "charge b", "refund b", "refund a")
}

func testUnsafeFallbackDoesNotRun(r *caseRun) {
	id := r.start("fallback", nil)
	r.expectDead(id, "reset")
	r.expectEffects(id, "card")
}

// checkCancelledBeforeStep checks that the task's history has the cancellation of call before step,
// and that the child task is cancelled.
func checkCancelledBeforeStep(r *caseRun, task *taskraftv1.Task, call, step string) {
	r.Helper()
	stepIndex := func(name string) int {
		return slices.IndexFunc(task.GetSteps(), func(s *taskraftv1.Step) bool { return s.GetName() == name })
	}
	if stepIndex(call) < 0 || stepIndex(call) > stepIndex(step) {
		r.Fatalf("%s was not cancelled before %s: %v", call, step, task.GetSteps())
	}
	r.awaitState(task.GetSteps()[stepIndex(call)].GetTask(), taskraftv1.TaskState_CANCELLED)
}

// testSagaStopsOtherBranches fails the invoice step while one branch is packing and another is
// waiting for a child task.
func testSagaStopsOtherBranches(r *caseRun) {
	if r.isUnderKills() {
		r.Skip("a kill would break off the packing")
	}
	id := r.start("branches", nil)
	checkCancelledBeforeStep(r, r.expectDead(id, "no such customer"), "courier", "unpack")
	r.expectEffects(id, "pack", "invoice", "packed", "unpack", "refund")
}

// testStepRecordedDespiteConcurrentError fails the stock check while the charge is running. A retry
// must not repeat the charge.
func testStepRecordedDespiteConcurrentError(r *caseRun) {
	if r.isUnderKills() {
		r.Skip("a kill would break off the charge")
	}
	id := r.start("beside", nil)
	r.awaitStep(id, "check")
	r.writeEffect(id, "answer")
	r.expectDead(id, "no stock")
	_, err := r.env.client.Retry(r.ctx, id)
	must(r.T, err)
	r.expectResult(id, `"ordered"`)
	r.expectEffects(id, "charge", "check", "answer", "charged", "check")
}

// testSagaUndoesUnobservedChild lets a child succeed while a step is running. The attempt in which
// that step fails has not seen the child's result, but the saga must still compensate the child.
func testSagaUndoesUnobservedChild(r *caseRun) {
	if r.isUnderKills() {
		r.Skip("a kill would make the task run alone, so that the only worker could not run its child")
	}
	id := r.start("unnoticed", nil)
	r.awaitStep(id, "charge")
	r.writeEffect(id, "fail")
	r.expectDead(id, "sold out")
	r.expectEffects(id, "fail", "refund")
}

func testCancelPrecedesStep(r *caseRun) {
	id := r.start("late", nil)
	r.awaitOpenWait(id, "finish")
	checkCancelledBeforeStep(r, r.awaitTask(id, "record", func(*taskraftv1.Task) bool { return true }), "ship", "refund")
	r.signal(id, "finish", true)
	r.expectResult(id, `"refund"`)
	r.expectEffects(id, "refund")
}

func testRestartKeepsSignals(r *caseRun) {
	id := r.start("counter", 0)
	r.signal(id, "add", 1, 2, 0)
	r.expectResult(id, `3`)
	r.expectEffects(id, "count 0", "count 1", "count 3")
	if keys := slices.CompactFunc(r.readEffects(id), func(a, b ledgerEffect) bool { return a.key == b.key }); len(keys) != 3 {
		r.Errorf("want a new key after each restart: %v", keys)
	}
}

func testChain(r *caseRun) {
	tasks := []client.Task{r.newTask("add", 1)}
	for i := range uint32(5) {
		tasks = append(tasks, r.newTask("add", 1))
		tasks[i+1].AfterItems = []uint32{i}
	}
	receipts, err := r.env.client.SubmitMany(r.ctx, tasks)
	must(r.T, err)
	r.expectResult(receipts[5].ID, `6`)
}

// withUniqueLabel adds a unique label to a callback task. It returns the task, and a function that
// waits until the task exists and returns its id.
func withUniqueLabel(r *caseRun, t client.Task) (client.Task, func() uint64) {
	t.Labels = map[string]string{"callback": fmt.Sprint(time.Now().UnixNano(), r.queue)}
	return t, func() (id uint64) {
		must(r.T, localcluster.Poll(r.ctx, 50*time.Millisecond, "callback", func() bool {
			for found := range r.env.client.List(r.ctx, client.TaskFilter{Labels: t.Labels}.String()) {
				id = found.GetId()
			}
			return id != 0
		}))
		return id
	}
}

// testFanIn combines the results of more tasks than fit on one page of inputs.
func testFanIn(r *caseRun) {
	sum, await := withUniqueLabel(r, r.newTask("add", 0))
	_, err := r.env.client.SubmitBatch(r.ctx, client.Batch{Tasks: slices.Repeat([]client.Task{r.newTask("add", 1)}, 1001), OnSuccess: []client.Task{sum}})
	must(r.T, err)
	r.expectResult(await(), `1001`)
}

func testOnDeadReadsFailure(r *caseRun) {
	callback, await := withUniqueLabel(r, r.newTask("mourn", nil))
	t := r.newTask("pad", -1)
	t.OnDead = []client.Task{callback}
	r.submit(t)
	r.expectResult(await(), `["DEAD -1 no such size"]`)
}

func testOrdinaryIODuringWait(r *caseRun) {
	id := r.start("io", nil)
	r.awaitStep(id, "ask")
	r.signal(id, "answer", "yes")
	r.expectResult(id, `"yes"`)
}

func testLongSleeps(r *caseRun) {
	w := r.awaitOpenWait(r.start("years", 7), "keep")
	if got := w.GetUntil().AsTime().Sub(w.GetSince().AsTime()); got != 7*365*24*time.Hour {
		r.Errorf("seven years last %v", got)
	}
	r.expectDead(r.start("years", 200), "at most 100 years")
}

func testHistoryLimitCheckedBeforeEffect(r *caseRun) {
	id := r.start("full", nil)
	var recorded []string
	for _, s := range r.expectDead(id, "was not started").GetSteps() {
		if s.GetError() == "" && !strings.HasPrefix(s.GetName(), "refund") {
			recorded = append(recorded, s.GetName())
		}
	}
	r.expectEffects(id, append(recorded, "refund")...)
}
