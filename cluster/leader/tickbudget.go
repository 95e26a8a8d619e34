package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// A million tasks that are due at once keep Ticks busy for seconds. A Tick that fills its entry
// leaves no capacity for the assignments after it, and delays every submit. Ticks are therefore
// limited while there is other work, but stay large enough to keep up with that work.

const (
	minTickTransitions = 256
	// foregroundActivityWindow is how long Ticks stay limited after the last other work.
	foregroundActivityWindow = time.Second

	// Ticks can remove records faster than the archive can write them. While the archive is behind,
	// Ticks are limited in size and run archiveTickInterval apart. They do not stop, because
	// timeouts and delayed tasks also depend on them.
	archiveTickInterval = 500 * time.Millisecond
	archivePollInterval = 5 * time.Millisecond
)

// tickBudget measures the other work with which Ticks share the entries.
type tickBudget struct {
	foregroundTransitions   int           // transitions of other commands since the last Tick
	transitionsWithoutReads int           // transitions since the last Tick that read no record, and so took almost no time
	foregroundActiveUntil   time.Duration // monotonic time until which more work is expected
	lastTickAt              time.Duration // monotonic time
}

func (l *leadership) isArchiveBehind() bool {
	return l.e.cfg.ArchiveBehind != nil && l.e.cfg.ArchiveBehind()
}

func (b *tickBudget) countForegroundWork(d *entryDraft, now time.Duration) {
	if n := d.transitions - d.tickTransitions; n > 0 {
		b.foregroundTransitions, b.foregroundActiveUntil = b.foregroundTransitions+n, now+foregroundActivityWindow
	}
}

// tickLimit returns the transition limit (Tick.most) for a Tick that is added to d, where 0 means
// no limit. It resets the counts of other work.
func (l *leadership) tickLimit(d *entryDraft) uint32 {
	other := max(l.foregroundTransitions, l.transitionsWithoutReads)
	l.foregroundTransitions, l.transitionsWithoutReads = 0, 0
	idle := d.transitions == 0 && len(l.planned)+len(l.queuesToDistribute) == 0 && l.e.mono() >= l.foregroundActiveUntil
	if l.appliedFeatureLevel < feature.TickLimits || (idle && !l.isArchiveBehind()) {
		return 0
	}
	return uint32(min(max(2*other, minTickTransitions), fsm.MaxTransitions/2))
}
