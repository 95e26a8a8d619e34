package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// This file decides how long a finished task and its values are readable. A task stays in the
// replicated state until it reaches its age limit, or until a limit on counts or bytes removes it.
// The archive then retains it for the rest of the archive's period. More generous settings must
// never make a task unreadable sooner without a warning (S56).
//
// An explicit retention period of a task or its queue is also a promise not to retain the task any
// longer, so the archive retains such a task only until that period has passed. An explicit period
// of at most DefaultRetain keeps the task out of the archive, which can take a day to erase a task.
// Whether a task is archived does not depend on the archive's period, so raising that period loses
// nothing.

// retentionPolicy holds all inputs that decide how long the finished tasks of a queue are retained.
type retentionPolicy struct {
	settings               *fsmpb.QueueSettings
	level                  uint16
	archiveRetentionPeriod int64 // the archive's retention period, or 0 if the archive is disabled
}

// retentionPolicyFor returns the retention policy of a queue with the given settings.
func (m *Machine) retentionPolicyFor(s *fsmpb.QueueSettings) retentionPolicy {
	return retentionPolicy{settings: s, level: m.level, archiveRetentionPeriod: m.archive.Retain}
}

func (q *queueState) policy() retentionPolicy { return q.m.retentionPolicyFor(q.rec.settings) }

// finishKind distinguishes the ways to finish that retention treats differently.
type finishKind uint8

const (
	finishedSucceeded  finishKind = iota
	finishedCancelled             // Cancelled, unless the reason was a parent that did not succeed
	finishedDeadLetter            // Dead, or Cancelled because a parent did not succeed
)

func classifyFinish(t *Task) finishKind {
	switch {
	case t.State == Succeeded:
		return finishedSucceeded
	case t.State == Dead, WasCancelledWithParent(t):
		return finishedDeadLetter
	}
	return finishedCancelled
}

// minAgeLimitOfNonDeadLetters returns the queue's current retention period for finished tasks that are not dead
// letters. It is a lower bound for the tasks that set no period of their own. Below feature level 7
// it is 0, so such a task has only the period that its queue had when the task was submitted.
func (p retentionPolicy) minAgeLimitOfNonDeadLetters() int64 {
	if p.level < feature.Lifetimes || base.Mutated("S56") {
		return 0
	}
	return firstSet(nil, p.settings.Retain, DefaultRetain)
}

// ageLimitOfNonDeadLetter returns how long a finished task that is not a dead letter is retained.
// If the task inherited its retention period from its queue, the result is at least minAge. A later
// change of the queue's period can therefore extend the task's period, but never shortens it.
func ageLimitOfNonDeadLetter(o *Options, minAge int64) int64 {
	if o.QueueRetain {
		return max(o.Retain, minAge)
	}
	return o.Retain
}

// ageLimit returns how long a task stays in the replicated state after it finishes, if no other
// task needs it.
func (p retentionPolicy) ageLimit(o *Options, finish finishKind) int64 {
	if finish == finishedDeadLetter {
		return deadLimitsFromSettings(p.settings, p.level).ageLimit(o)
	}
	return ageLimitOfNonDeadLetter(o, p.minAgeLimitOfNonDeadLetters())
}

// classLimits returns the limits on the number and the total size of a queue's records of one
// class.
func (p retentionPolicy) classLimits(class recordClass) (count uint64, bytes byteLimit) {
	if class != ordinaryRecord {
		dead := deadLimitsFromSettings(p.settings, p.level)
		return dead.maxCount, dead.maxBytes
	}
	return firstSet(nil, p.settings.RetainCount, DefaultRetainCount), newByteLimit(p.settings.RetainBytes, DefaultRetainBytes)
}

// archives reports whether a task is archived when retention removes it. A short explicit retention
// period normally keeps a task out of the archive, but the queue's Archive setting takes
// precedence.
func (p retentionPolicy) archives(o *Options, finish finishKind) bool {
	s := p.settings
	switch {
	case p.archiveRetentionPeriod == 0:
		return false
	case s.Archive != nil:
		choice := Archiving(*s.Archive)
		return choice == ArchiveAll || (choice == ArchiveFailed && finish != finishedSucceeded)
	case s.RetainCount != nil && *s.RetainCount == 0:
		return false
	case !p.hasExplicitPeriod(o, finish):
		return true
	}
	return p.level >= feature.Lifetimes && p.ageLimit(o, finish) > DefaultRetain
}

// archiveLimit returns the longest time for which the archive may retain a task after it finishes,
// which is the task's explicit retention period. It returns 0 if only the archive's own period
// applies. The result becomes the archived task's Options.ArchiveLimit.
func (p retentionPolicy) archiveLimit(o *Options, finish finishKind) int64 {
	if p.settings.Archive != nil || !p.hasExplicitPeriod(o, finish) {
		return 0
	}
	return p.ageLimit(o, finish)
}

// archivePeriod returns how long the archive retains a task after it finishes, or 0 if the task is
// not archived.
func (p retentionPolicy) archivePeriod(o *Options, finish finishKind) int64 {
	if !p.archives(o, finish) {
		return 0
	}
	return min(cmp.Or(p.archiveLimit(o, finish), p.archiveRetentionPeriod), p.archiveRetentionPeriod)
}

// hasExplicitPeriod reports whether a task or its queue has set the task's retention period.
func (p retentionPolicy) hasExplicitPeriod(o *Options, finish finishKind) bool {
	if !o.QueueRetain || p.settings.Retain != nil {
		return true
	}
	// Below feature level 7, the queue's retention period for dead letters counts as an explicit
	// period for all cancelled tasks, even those that are not dead letters.
	if p.level < feature.Lifetimes {
		return p.settings.RetainDead != nil && finish != finishedSucceeded
	}
	return p.settings.RetainDead != nil && finish == finishedDeadLetter
}

// archivesValues reports whether archived tasks keep their payloads, results and steps.
func (p retentionPolicy) archivesValues() bool {
	return p.settings.ArchivePayloads == nil || *p.settings.ArchivePayloads
}

// archivesNow reports whether a task is archived if retention removes it at the time now. From
// level 7 on, a task whose archive period has already passed is not archived, because a later
// increase of that period would make it readable again.
func (p retentionPolicy) archivesNow(t *Task, now int64) bool {
	period := p.archivePeriod(t.Options, classifyFinish(t))
	if p.level >= feature.Lifetimes && base.AddTime(t.FinishedAt, period) <= now {
		return false
	}
	return period > 0
}

// archivesWholeTask is like archivesNow, but also requires that the archive keeps the task's payload.
func (p retentionPolicy) archivesWholeTask(t *Task, now int64) bool {
	return p.archivesValues() && p.archivesNow(t, now)
}
