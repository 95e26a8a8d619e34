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
	leastTick = 256 // transitions
	// otherWorkLasts is for how long after other work more of it is expected.
	otherWorkLasts = time.Second

	// Ticks can remove records faster than a disk takes them. While the archive is behind, they are short
	// and this far apart. They do not stop, because timeouts and delayed tasks need them too.
	archiveHoldsTicks = 500 * time.Millisecond
	archivePoll       = 5 * time.Millisecond
)

// tickShare is what Ticks have to share the entries with.
type tickShare struct {
	otherWork      int           // transitions since the last Tick
	unread         int           // transitions since then that needed no record, and so took next to no time
	otherWorkUntil time.Duration // monotonic
	tickedAt       time.Duration // monotonic
}

func (l *leadership) archiveBehind() bool {
	return l.e.cfg.ArchiveBehind != nil && l.e.cfg.ArchiveBehind()
}

func (s *tickShare) countOtherWork(d *draft, now time.Duration) {
	if n := d.transitions - d.ticks; n > 0 {
		s.otherWork, s.otherWorkUntil = s.otherWork+n, now+otherWorkLasts
	}
}

// tickLimit returns Tick.most for a Tick that is added to d.
func (l *leadership) tickLimit(d *draft) uint32 {
	other := max(l.otherWork, l.unread)
	l.otherWork, l.unread = 0, 0
	alone := d.transitions == 0 && len(l.planned)+len(l.queuesToSpread) == 0 && l.e.mono() >= l.otherWorkUntil
	if l.level < feature.TickLimits || alone && !l.archiveBehind() {
		return 0
	}
	return uint32(min(max(2*other, leastTick), fsm.MaxTransitions/2))
}
