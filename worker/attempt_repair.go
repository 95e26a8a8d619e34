package worker

import (
	"errors"
	"maps"
	"time"
)

// When a worker releases a task with the reason CANNOT_RUN, the masters assign no similar tasks to
// it until it reconnects (attaches again). The worker therefore polls whether the causes have been
// repaired, and reconnects when one has.

// repairCheckInterval is how often the worker calls the functions that were passed to
// CannotRunUntil.
const repairCheckInterval = time.Second

// maxRepairChecks bounds the size of repairChecks.checks.
const maxRepairChecks = 1000

// repairChecks holds the functions that handlers have passed to CannotRunUntil, which report
// whether the worker can run a task again. A function is held until the worker reconnects, because
// the masters withhold similar tasks until then. repairChecks is guarded by attemptTable.mu.
type repairChecks struct {
	// checks holds the functions passed to CannotRunUntil, by the fencing token of the released
	// attempt.
	checks        map[uint64]func() bool
	timer         *time.Timer // schedules checkRepairs; nil if there is nothing to poll
	repairedCount uint64      // number of polls in which one of the functions returned true
}

// watchForRepair starts polling the repair function in err, if err comes from CannotRunUntil.
func (t *attemptTable) watchForRepair(fence uint64, err error) {
	cause, ok := errors.AsType[cannotRunError](err)
	if !ok || cause.repaired == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	// There are too many functions to poll. Add one that always reports a repair, so that the
	// worker reconnects, which clears the map. A cause that persists is reported again by the next
	// task that hits it.
	if len(t.repairs.checks) >= maxRepairChecks {
		t.repairs.checks[fence] = func() bool { return true }
		return
	}
	if t.repairs.checks == nil {
		t.repairs.checks = make(map[uint64]func() bool)
	}
	t.repairs.checks[fence] = cause.repaired
	if t.repairs.timer == nil {
		t.repairs.timer = time.AfterFunc(repairCheckInterval, t.checkRepairs)
	}
}

// checkRepairs polls the functions passed to CannotRunUntil once. If one of them returns true, it
// makes the worker reconnect, so that the masters assign the withheld tasks again.
//
// It skips a function until the masters have confirmed the release of its task. Otherwise they
// would record that release after the reconnect, and withhold the tasks again.
func (t *attemptTable) checkRepairs() {
	t.mu.Lock()
	checks := maps.Clone(t.repairs.checks)
	maps.DeleteFunc(checks, func(fence uint64, _ func() bool) bool { return t.held[fence] != nil })
	t.mu.Unlock()
	found := false
	for _, repaired := range checks {
		found = found || repaired()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if found {
		t.repairs.repairedCount++
		t.announceSlotState()
	}
	if t.closed || len(t.repairs.checks) == 0 {
		t.repairs.timer = nil
		return
	}
	t.repairs.timer.Reset(repairCheckInterval)
}

// clearRepairChecks stops polling the CannotRunUntil functions of all releases that the masters
// have confirmed. It is called when the worker reconnects, which makes the masters forget those
// releases. The caller must hold t.mu.
func (t *attemptTable) clearRepairChecks() {
	maps.DeleteFunc(t.repairs.checks, func(fence uint64, _ func() bool) bool { return t.held[fence] == nil })
}
