package worker

import (
	"errors"
	"maps"
	"time"
)

// After a CANNOT_RUN release, the masters assign no similar tasks to the worker until it attaches
// again. The worker therefore polls whether the causes have been repaired, and reattaches when one
// has.

// repairCheckInterval is the time between two rounds of checks.
const repairCheckInterval = time.Second

// repairChecks holds the functions passed to CannotRunUntil, for the releases that the masters
// still remember. It is guarded by attemptTable.mu.
type repairChecks struct {
	checks        map[uint64]func() bool // by the fence of the released attempt
	timer         *time.Timer            // nil if there are no checks
	repairedCount uint64                 // number of rounds that found a repaired cause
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
	if len(t.repairs.checks) >= maxCannotRunTasks { // force a reattach, which clears the checks; causes that persist are reported again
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

// checkRepairs runs one round of checks. It skips the releases that the masters have not confirmed,
// because the masters would record those after the reattach.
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

// clearRepairChecks removes the checks of confirmed releases, which the masters forget when the
// worker attaches. The caller must hold t.mu.
func (t *attemptTable) clearRepairChecks() {
	maps.DeleteFunc(t.repairs.checks, func(fence uint64, _ func() bool) bool { return t.held[fence] == nil })
}
