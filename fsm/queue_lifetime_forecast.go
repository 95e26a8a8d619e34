package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file predicts which tasks a change of settings would make unreadable sooner, so that the
// caller can be warned. It does not change the state.

// Lifetime is how long a task without an explicit retention period of its own is readable after it
// finishes.
type Lifetime struct {
	// Memory is how long the task stays in the replicated state, unless a limit on counts or bytes
	// removes it sooner.
	Memory int64
	// Archive is how long the task is readable in the archive, or 0 if it is not archived.
	Archive int64
}

// Longest returns how long the task is readable if no limit on counts or bytes applies.
func (l Lifetime) Longest() int64 { return max(l.Memory, l.Archive) }

// isAtLeastAsLongAs reports whether l keeps every task readable for at least as long as the other
// lifetime does. It assumes that the limits on counts and bytes are the same for both.
func (l Lifetime) isAtLeastAsLongAs(other Lifetime) bool {
	return l.Longest() >= other.Longest() && l.Archive >= other.Archive
}

// Shortening describes how a change of a queue's settings reduces the retention of its finished
// tasks.
type Shortening struct {
	States        []State
	Before, After Lifetime

	// OnlyValues is set if Before and After apply only to payloads, results and steps. The
	// retention of the rest of each task is unaffected.
	OnlyValues   bool
	OnlyExisting bool // only the tasks that were submitted before the change are affected
	// LowerLimits is set if the change lowers a limit on the number or size of retained tasks, and
	// the archive does not make up for it. The tasks that the lower limit evicts are then readable
	// for less time than before.
	LowerLimits bool
	// ByNamedPeriod is set if the cause is the queue's own retention settings, which keep the tasks
	// in the archive for less than the archive's full period.
	ByNamedPeriod bool
}

// ShorteningsOfQueue predicts how a change of a queue's settings would reduce the retention of its
// finished tasks.
func (m *Machine) ShorteningsOfQueue(c *fsmpb.SetQueue) []Shortening {
	settings := new(fsmpb.QueueSettings)
	hasTasks := false
	if q := m.queueStates[queueName(c.GetQueue())]; q != nil {
		settings = q.rec.settings
		hasTasks = q.finishedCount() > 0
	}
	before := m.retentionPolicyFor(settings)
	after := m.retentionPolicyFor(mergeSettings(settings, c.GetSettings(), c.GetUnset()))
	return findRetentionReductions(before, after, hasTasks)
}

// LowersLimit reports whether c lowers the cluster-wide limit that it sets, which is either the
// limit on blob bytes or the limit on retained records.
func (m *Machine) LowersLimit(c *fsmpb.SetRetention) bool {
	if c.BlobBytes != nil {
		return cmp.Or(*c.BlobBytes, DefaultBlobBytes) < uint64(m.blobs.limitBytes())
	}
	return cmp.Or(c.Count, m.retention.defaultMaxCount()) < m.RetainCount()
}

// findRetentionReductions returns the ways in which retention becomes shorter when a queue's policy
// changes from before to after. It examines succeeded, cancelled and dead tasks, in that order.
// Consecutive states with the same reduction share one Shortening.
func findRetentionReductions(before, after retentionPolicy, hasTasks bool) (all []Shortening) {
	states := [...]State{finishedSucceeded: Succeeded, finishedCancelled: Cancelled, finishedDeadLetter: Dead}
	for finish, state := range states {
		s, shortens := findRetentionReduction(before, after, after.newTaskOptions(), finishKind(finish))
		if !shortens && hasTasks {
			s, shortens = findRetentionReduction(before, after, before.newTaskOptions(), finishKind(finish))
			s.OnlyExisting = true
		}
		switch {
		case !shortens:
		case len(all) > 0 && all[len(all)-1].hasSameLoss(s):
			all[len(all)-1].States = append(all[len(all)-1].States, state)
		default:
			s.States = []State{state}
			all = append(all, s)
		}
	}
	return all
}

// findRetentionReduction reports whether a change of a queue's retention policy shortens the time
// for which a finished task is readable, and how. The baseline is a task that is submitted and
// retained under the old policy. It is compared with a task that has the options o, and is retained
// under the new policy.
func findRetentionReduction(before, after retentionPolicy, o *Options, finish finishKind) (_ Shortening, shortens bool) {
	taskBefore, valuesBefore := before.lifetimes(before.newTaskOptions(), finish)
	taskAfter, valuesAfter := after.lifetimes(o, finish)
	byNamedPeriod := taskAfter.Archive < after.archiveRetentionPeriod && after.settings.Archive == nil
	lowerLimits := !after.hasLimitsAtLeastAsHighAs(before, finish) && valuesAfter.Archive < valuesBefore.Memory
	switch {
	case !taskAfter.isAtLeastAsLongAs(taskBefore):
		return Shortening{Before: taskBefore, After: taskAfter, LowerLimits: lowerLimits && taskAfter.Archive == 0, ByNamedPeriod: byNamedPeriod}, true
	case !valuesAfter.isAtLeastAsLongAs(valuesBefore):
		return Shortening{Before: valuesBefore, After: valuesAfter, OnlyValues: true}, true
	case lowerLimits:
		return Shortening{Before: valuesBefore, After: valuesAfter, LowerLimits: true, ByNamedPeriod: byNamedPeriod}, true
	}
	return Shortening{}, false
}

func (s *Shortening) hasSameLoss(other Shortening) bool {
	return s.Before == other.Before && s.After == other.After && s.OnlyValues == other.OnlyValues &&
		s.OnlyExisting == other.OnlyExisting && s.LowerLimits == other.LowerLimits && s.ByNamedPeriod == other.ByNamedPeriod
}

// newTaskOptions returns the retention options that a task gets if its submit sets no period.
func (p retentionPolicy) newTaskOptions() *Options {
	return &Options{Retain: firstSet(nil, p.settings.Retain, DefaultRetain), QueueRetain: true}
}

// lifetimes returns how long a finished task is readable. task applies to its metadata, and values
// to its payload, result and steps.
func (p retentionPolicy) lifetimes(o *Options, finish finishKind) (task, values Lifetime) {
	task.Memory = p.ageLimit(o, finish)
	values = task
	task.Archive = p.archivePeriod(o, finish)
	if p.archivesValues() {
		values = task
	}
	return task, values
}

// hasLimitsAtLeastAsHighAs reports whether the limits of p on counts and bytes are at least as high as those of
// other.
func (p retentionPolicy) hasLimitsAtLeastAsHighAs(other retentionPolicy, finish finishKind) bool {
	class := ordinaryRecord
	if finish == finishedDeadLetter {
		class = deadLetter
	}
	count, bytes := p.classLimits(class)
	otherCount, otherBytes := other.classLimits(class)
	return count >= otherCount && bytes.covers(otherBytes)
}
