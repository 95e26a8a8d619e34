package workflows

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The handler "booking" has a saga that charges, reserves and fails. The compensation "release" fails permanently until
// the ledger has the effect "open". The handler's input can contain these words:
//
//   - "policy": the compensation fails through a step with a policy inside it.
//   - "caught": the handler catches the saga's error, apologizes, and waits for the signal "finish".
//   - "in a step": the saga is inside a step, and so is the catch.
//
// The handler "agency" is a saga that charges and calls a booking. With a depth above 0, it does so through a workflow
// without a saga.

const closedDesk = "the desk is closed"

func (r *caseRun) retry(id uint64) {
	r.Helper()
	_, err := r.env.client.Retry(r.ctx, id)
	must(r.T, err)
}

func testRetryRepeatsCompensation(r *caseRun, how string) {
	id := r.start("booking", how)
	if text := r.expectDead(id, closedDesk).GetError(); !strings.HasPrefix(text, "compensation ") {
		r.Errorf("the error does not begin with the compensation: %s", text)
	}
	r.retry(id)
	r.expectDead(id, closedDesk)
	r.writeEffect(id, "open")
	r.retry(id)
	if task := r.expectDead(id, "sold out"); strings.Contains(task.GetError(), closedDesk) {
		r.Errorf("the error still names the compensation: %s", task.GetError())
	}
	r.expectEffects(id, "charge", "reserve", "refund", "open", "release")
}

func testCaughtCompensationFailure(r *caseRun, how string) {
	id := r.start("booking", how)
	r.awaitOpenWait(id, "finish")
	r.signal(id, "finish", true)
	r.expectDead(id, closedDesk)
	r.writeEffect(id, "open")
	r.retry(id)
	r.awaitState(id, taskraftv1.TaskState_SUCCEEDED)
	r.expectEffects(id, "charge", "reserve", "refund", "apologize", "open", "release")
}

func testSagaInStep(r *caseRun, how string) {
	id := r.start("booking", how)
	r.expectDead(id, "a saga starts inside step")
	r.retry(id)
	r.expectDead(id, "a saga starts inside step")
	r.expectEffects(id)
}

func testCancellationAfterFailedCompensation(r *caseRun, how string) {
	id := r.start("booking", how)
	r.awaitOpenWait(id, "finish")
	r.cancel(id)
	r.expectDead(id, closedDesk)
	r.writeEffect(id, "open")
	r.retry(id)
	r.awaitState(id, taskraftv1.TaskState_CANCELLED)
	r.expectEffects(id, "charge", "reserve", "refund", "apologize", "open", "release")
}

func testRetryRepeatsCompensationOfChild(r *caseRun, depth int, retriesParent bool) {
	id := r.start("agency", depth)
	task := r.expectDead(id, closedDesk)
	for task.GetSpec().GetKind() != "booking" {
		i := slices.IndexFunc(task.GetSteps(), func(s *taskraftv1.Step) bool { return s.GetName() == "booking" })
		task = r.expectDead(task.GetSteps()[i].GetTask(), closedDesk)
	}
	booking := task.GetId()
	r.writeEffect(booking, "open")
	if retriesParent {
		r.retry(id)
	} else {
		r.retry(booking)
	}
	r.awaitState(id, taskraftv1.TaskState_DEAD)
	r.awaitState(booking, taskraftv1.TaskState_CANCELLED)
	r.expectEffects(booking, "charge", "reserve", "refund", "open", "release")
	r.expectEffects(id, "charge", "refund")
}
