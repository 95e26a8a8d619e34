package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file predicts what a change of settings makes unreadable sooner, so that the caller can be warned. It changes
// nothing.

// Lifetime is how long after its end a task that names no retention period itself is readable.
type Lifetime struct {
	Memory  int64 // in the table, unless a limit on counts or bytes removes it sooner
	Archive int64 // in the archive; 0: it is not archived
}

// Longest returns how long the task is readable if no limit on counts or bytes applies.
func (l Lifetime) Longest() int64 { return max(l.Memory, l.Archive) }

// covers reports whether l keeps every task at least as long as other, under the same limits on counts and bytes.
func (l Lifetime) covers(other Lifetime) bool {
	return l.Longest() >= other.Longest() && l.Archive >= other.Archive
}

// Shortening is how a change of settings makes some finished tasks of a queue unreadable sooner.
type Shortening struct {
	States        []State
	Before, After Lifetime

	OnlyValues    bool // the lifetimes are those of payloads, results and steps, and the rest of a task loses nothing
	OnlyExisting  bool // it concerns the tasks that were submitted before the change
	LowerLimits   bool // a limit on counts or bytes is lower, and the archive does not make up for it
	ByNamedPeriod bool // the queue's retention settings override the archive's period
}

// ShorteningsOfQueue returns what a change of a queue's settings shortens.
func (m *Machine) ShorteningsOfQueue(c *fsmpb.SetQueue) []Shortening {
	settings := new(fsmpb.QueueSettings)
	hasTasks := false
	if q := m.queueStates[queueName(c.GetQueue())]; q != nil {
		settings = q.rec.settings
		hasTasks = q.finishedCount() > 0
	}
	before := m.retentionPolicyFor(settings)
	after := m.retentionPolicyFor(mergeSettings(settings, c.GetSettings(), c.GetUnset()))
	return findShortenings(before, after, hasTasks)
}

// LowersLimit reports whether a change lowers the limit over all queues that it sets.
func (m *Machine) LowersLimit(c *fsmpb.SetRetention) bool {
	if c.BlobBytes != nil {
		return cmp.Or(*c.BlobBytes, DefaultBlobBytes) < uint64(m.blobs.limitBytes())
	}
	return cmp.Or(c.Count, m.retention.defaultMaxCount()) < m.RetainCount()
}

// findShortenings compares two policies for each way in which a task can finish. States with the same loss share an entry.
func findShortenings(before, after retentionPolicy, hasTasks bool) (all []Shortening) {
	states := [...]State{finishedSucceeded: Succeeded, finishedCancelled: Cancelled, finishedDeadLetter: Dead}
	for finish, state := range states {
		s, shortens := findShortening(before, after, after.newTaskOptions(), finishKind(finish))
		if !shortens && hasTasks {
			s, shortens = findShortening(before, after, before.newTaskOptions(), finishKind(finish))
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

// findShortening compares the lifetime of a task under the policy before with that of a task with these options afterwards.
func findShortening(before, after retentionPolicy, o *Options, finish finishKind) (_ Shortening, shortens bool) {
	taskBefore, valuesBefore := before.lifetimes(before.newTaskOptions(), finish)
	taskAfter, valuesAfter := after.lifetimes(o, finish)
	byNamedPeriod := taskAfter.Archive < after.archiveFor && after.settings.Archive == nil
	lowerLimits := !after.coversLimits(before, finish) && valuesAfter.Archive < valuesBefore.Memory
	switch {
	case !taskAfter.covers(taskBefore):
		return Shortening{Before: taskBefore, After: taskAfter, LowerLimits: lowerLimits && taskAfter.Archive == 0, ByNamedPeriod: byNamedPeriod}, true
	case !valuesAfter.covers(valuesBefore):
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

// newTaskOptions returns the options of retention that a task gets if its submit names no period.
func (p retentionPolicy) newTaskOptions() *Options {
	return &Options{Retain: firstSet(nil, p.settings.Retain, DefaultRetain), QueueRetain: true}
}

// lifetimes returns how long a task is readable, and how long its payload, result and steps are.
func (p retentionPolicy) lifetimes(o *Options, finish finishKind) (task, values Lifetime) {
	task.Memory = p.ageLimit(o, finish)
	values = task
	task.Archive = p.archivePeriod(o, finish)
	if p.archivesValues() {
		values = task
	}
	return task, values
}

// coversLimits reports whether the limits of p on counts and bytes allow everything that those of other allow.
func (p retentionPolicy) coversLimits(other retentionPolicy, finish finishKind) bool {
	class := ordinaryRecord
	if finish == finishedDeadLetter {
		class = deadLetter
	}
	count, bytes := p.classLimits(class)
	otherCount, otherBytes := other.classLimits(class)
	return count >= otherCount && bytes.covers(otherBytes)
}
