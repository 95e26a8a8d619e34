package command

import (
	"crypto/rand"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// markName is the variable that tells a program and its descendants from other
// processes, wherever they go.
const markName = "TASKRAFT_RUN="

// Sweeps take at most a hundredth of one processor.
const (
	sweepPause = 500 * time.Millisecond
	sweepShare = 100
)

// children are the programs that this process runs, of all its handlers: the guard
// and the sweeps are about the process.
type children struct {
	mark string // what the marks of its programs begin with
	log  atomic.Pointer[slog.Logger]

	mu       sync.Mutex
	last     uint64
	live     map[string]int // by mark: the process group; 0 before the start
	starts   chan func()    // see launch; nil: no program runs
	guard    *guard         // nil: there is none
	groups   *groups        // nil: programs have no control groups
	sweeping bool           // a sweep is due, or goes on
	pause    time.Duration  // before the next sweep
	orphans  map[int]bool   // see reapAdopted
}

var ours = children{mark: rand.Text() + "-", live: map[string]int{}, pause: sweepPause}

// watched makes sure that there is a guard.
func (c *children) watched() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard != nil {
		return nil
	}
	var err error
	c.guard, err = startGuard(c.mark)
	return err
}

// begin returns the mark of a program that is about to start.
func (c *children) begin() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	mark := c.mark + strconv.FormatUint(c.last, 36)
	c.live[mark] = 0
	return mark
}

// started notes the process group of a program.
func (c *children) started(mark string, pgid int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live[mark] = pgid
	if c.guard != nil && c.guard.tell(pgid) {
		return
	}
	// There is none yet, or it was killed. A new one learns what runs; without one the
	// next program tries again.
	if c.guard != nil {
		c.guard.close()
	}
	if c.guard, _ = startGuard(c.mark); c.guard == nil {
		return
	}
	for _, pgid := range c.live {
		if pgid != 0 {
			c.guard.tell(pgid)
		}
	}
}

// gone tells the guard that a process group has ended.
func (c *children) gone(pgid int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard != nil {
		c.guard.tell(-pgid)
	}
}

// end forgets a program. What it has left outside its process group is killed soon.
func (c *children) end(mark string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.live, mark)
	if len(c.live) == 0 {
		c.stopLaunching()
	}
	c.sweepSoon()
}

// grouped makes sure that programs can get control groups, which count what l limits.
func (c *children) grouped(l Limits) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	found, err := openGroups(l, c.groups)
	if found != nil {
		c.groups = found
	}
	return err
}

func (c *children) hasGroups() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.groups != nil
}

// beginGroup makes the control group of a program.
func (c *children) beginGroup(mark string, l Limits) (*os.File, error) {
	c.mu.Lock()
	g := c.groups
	c.mu.Unlock()
	return g.begin(mark, l)
}

// endGroup removes the control group of a program that has ended.
func (c *children) endGroup(mark string) {
	c.mu.Lock()
	g := c.groups
	c.mu.Unlock()
	g.end(mark, reapPause)
}

// killGroup kills all that is in the control group of a program, if it has one.
func (c *children) killGroup(mark string) {
	c.mu.Lock()
	g := c.groups
	c.mu.Unlock()
	g.kill(mark)
}

// sweepSoon is called with mu held.
func (c *children) sweepSoon() {
	if !c.sweeping {
		c.sweeping = true
		time.AfterFunc(c.pause, c.sweep)
	}
}

// sweep kills what ended programs have left, and goes on while there is something.
func (c *children) sweep() {
	began := time.Now()
	left := killMarked(c.mark, func(mark string) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		_, runs := c.live[mark]
		return !runs
	})
	if log := c.log.Load(); log != nil && left > 0 {
		log.Warn("killed processes that finished commands had detached", "processes", left)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	left += c.reapAdopted()
	c.sweeping, c.pause = false, max(sweepPause, sweepShare*time.Since(began))
	if left > 0 {
		c.sweepSoon()
	}
}

// killRun kills the processes with a mark.
func killRun(mark string) {
	ours.killGroup(mark)
	killMarked(mark, func(found string) bool { return found == mark })
}

// stopTime returns when all processes of the service were last asked to end; zero:
// never, as far as is known.
func (c *children) stopTime() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard == nil {
		return time.Time{}
	}
	return c.guard.stopTime()
}
