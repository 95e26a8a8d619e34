package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// A Tick is the command that runs background work, such as making due tasks ready. If a million
// tasks are due at once, that work takes seconds. A Tick that fills its entry leaves no capacity
// for assignments, and delays every submit. The size of Ticks is therefore limited while there is
// foreground work, that is, any other command. They stay large enough to keep up with that work.

const (
	minTickTransitions = 256
	// foregroundActivityWindow is how long the size of background Tick commands stays limited after
	// the last command of any other kind.
	foregroundActivityWindow = time.Second

	// Tick commands can remove finished tasks from the state faster than the archive can write them
	// to disk. While the archive is behind, Ticks are limited in size and run archiveTickInterval
	// apart. They do not stop, because timeouts and delayed tasks also depend on them.
	archiveTickInterval = 500 * time.Millisecond
	archivePollInterval = 5 * time.Millisecond
)

// tickBudget measures the recent foreground load, such as submits and worker reports. The load
// determines how much background work the next Tick command may do.
type tickBudget struct {
	// foregroundTransitions counts the task state changes of all other commands since the last Tick
	// command.
	foregroundTransitions int
	// transitionsWithoutReads counts the task state changes since the last Tick command that did
	// not have to read a task's record, and so took almost no time.
	transitionsWithoutReads int
	// foregroundActiveUntil is the monotonic time until which more foreground commands are
	// expected.
	foregroundActiveUntil time.Duration
	lastTickAt            time.Duration // monotonic time at which the last Tick command was applied or failed
}

func (l *leadership) isArchiveBehind() bool {
	return l.e.cfg.ArchiveBehind != nil && l.e.cfg.ArchiveBehind()
}

func (b *tickBudget) countForegroundWork(d *entryDraft, now time.Duration) {
	if n := d.transitions - d.tickTransitions; n > 0 {
		b.foregroundTransitions, b.foregroundActiveUntil = b.foregroundTransitions+n, now+foregroundActivityWindow
	}
}

// tickLimit returns how many task state changes a Tick command may make if it is added to the entry
// d. A result of 0 means no limit. tickLimit also resets the budget's counters.
func (l *leadership) tickLimit(d *entryDraft) uint32 {
	other := max(l.foregroundTransitions, l.transitionsWithoutReads)
	l.foregroundTransitions, l.transitionsWithoutReads = 0, 0
	idle := d.transitions == 0 && len(l.planned)+len(l.queuesToDistribute) == 0 && l.e.mono() >= l.foregroundActiveUntil
	if idle && !l.isArchiveBehind() {
		return 0
	}
	return uint32(min(max(2*other, minTickTransitions), fsm.MaxTransitions/2))
}
