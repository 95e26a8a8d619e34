package worker

import (
	"errors"
	"maps"
	"time"
)

// The masters remember what a worker cannot run until it attaches again. So the worker checks whether the
// causes are repaired, and attaches again when one is.

// repairCheckInterval is the time between two checks.
const repairCheckInterval = time.Second

// repairChecks are the checks of the refusals that the masters remember.
type repairChecks struct {
	checks        map[uint64]func() bool // by the fence of the attempt that was released
	timer         *time.Timer            // nil: there are no checks
	repairedCount uint64                 // counts the rounds that found something repaired
}

// watchForRepair begins to check the cause for which an attempt is released, if err comes with a check.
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
	if len(t.repairs.checks) >= maxCannotRunTasks { // an attach makes room: what is still broken is refused again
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

// checkRepairs makes one round of checks. It leaves out releases that the masters have not confirmed,
// because they would record those after the attach.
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

// clearRepairChecks drops the checks of refusals that an attach ends. Called with mu held.
func (t *attemptTable) clearRepairChecks() {
	maps.DeleteFunc(t.repairs.checks, func(fence uint64, _ func() bool) bool { return t.held[fence] == nil })
}
