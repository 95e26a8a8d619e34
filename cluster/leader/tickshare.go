package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// A million tasks that are due at once keep Ticks busy for seconds. A Tick that takes all of its
// entry leaves nothing for the assignments behind it, and every submit waits for it. So while anything
// else happens, Ticks are short, but long enough to keep up with what that causes.

const (
	minTickTransitions = 256 // transitions
	// otherWorkWindow is for how long after other work more of it is expected.
	otherWorkWindow = time.Second

	// Ticks can remove records faster than a disk takes them. While the archive is behind, they are short
	// and this far apart. They do not stop, because timeouts and delayed tasks need them too.
	archiveTickInterval = 500 * time.Millisecond
	archivePollInterval = 5 * time.Millisecond
)

// tickBudget is what Ticks have to share the entries with.
type tickBudget struct {
	otherWork        int           // transitions since the last Tick
	cheapTransitions int           // transitions since then that needed no record, and so took next to no time
	otherWorkUntil   time.Duration // monotonic
	lastTickAt       time.Duration // monotonic
}

func (l *leadership) isArchiveBehind() bool {
	return l.e.cfg.ArchiveBehind != nil && l.e.cfg.ArchiveBehind()
}

func (b *tickBudget) countOtherWork(d *entryDraft, now time.Duration) {
	if n := d.transitions - d.ticks; n > 0 {
		b.otherWork, b.otherWorkUntil = b.otherWork+n, now+otherWorkWindow
	}
}

// tickLimit returns Tick.most for a Tick that is added to d.
func (l *leadership) tickLimit(d *entryDraft) uint32 {
	other := max(l.otherWork, l.cheapTransitions)
	l.otherWork, l.cheapTransitions = 0, 0
	idle := d.transitions == 0 && len(l.planned)+len(l.queuesToSpread) == 0 && l.e.mono() >= l.otherWorkUntil
	if l.level < feature.TickLimits || idle && !l.isArchiveBehind() {
		return 0
	}
	return uint32(min(max(2*other, minTickTransitions), fsm.MaxTransitions/2))
}
