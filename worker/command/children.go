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

// runIDEnvPrefix is the variable that tells a program and its descendants from other
// processes, wherever they go.
const runIDEnvPrefix = "TASKRAFT_RUN="

// Sweeps take at most a hundredth of one processor.
const (
	minScanInterval    = 500 * time.Millisecond
	scanIntervalFactor = 100
)

// commandRegistry are the programs that this process runs, of all its handlers: the guard
// and the sweeps are about the process.
type commandRegistry struct {
	runIDPrefix string // what the marks of its programs begin with
	log         atomic.Pointer[slog.Logger]

	mu            sync.Mutex
	lastNumber    uint64
	live          map[string]int // by mark: the process group; 0 before the start
	starts        chan func()    // see launch; nil: no program runs
	guard         *guard         // nil: there is none
	cgroups       *cgroupParent  // nil: programs have no control groups
	scanScheduled bool           // a sweep is due, or goes on
	scanDelay     time.Duration  // before the next sweep
	orphans       map[int]bool   // see reapOrphans
}

var registry = commandRegistry{runIDPrefix: rand.Text() + "-", live: map[string]int{}, scanDelay: minScanInterval}

// ensureGuard makes sure that there is a guard.
func (c *commandRegistry) ensureGuard() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard != nil {
		return nil
	}
	var err error
	c.guard, err = startGuard(c.runIDPrefix)
	return err
}

// register returns the mark of a program that is about to start.
func (c *commandRegistry) register() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastNumber++
	runID := c.runIDPrefix + strconv.FormatUint(c.lastNumber, 36)
	c.live[runID] = 0
	return runID
}

// setProcessGroup notes the process group of a program.
func (c *commandRegistry) setProcessGroup(runID string, pgid int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live[runID] = pgid
	if c.guard != nil && c.guard.send(pgid) {
		return
	}
	// There is none yet, or it was killed. A new one learns what runs; without one the
	// next program tries again.
	if c.guard != nil {
		c.guard.close()
	}
	if c.guard, _ = startGuard(c.runIDPrefix); c.guard == nil {
		return
	}
	for _, pgid := range c.live {
		if pgid != 0 {
			c.guard.send(pgid)
		}
	}
}

// processGroupExited tells the guard that a process group has ended.
func (c *commandRegistry) processGroupExited(pgid int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard != nil {
		c.guard.send(-pgid)
	}
}

// unregister forgets a program. What it has left outside its process group is killed soon.
func (c *commandRegistry) unregister(runID string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.live, runID)
	if len(c.live) == 0 {
		c.stopLaunching()
	}
	c.scheduleScan()
}

// enableCgroups makes sure that programs can get control groups, which count what l limits.
func (c *commandRegistry) enableCgroups(l Limits) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	found, err := openCgroupParent(l, c.cgroups)
	if found != nil {
		c.cgroups = found
	}
	return err
}

func (c *commandRegistry) hasCgroups() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cgroups != nil
}

// createCgroup makes the control group of a program.
func (c *commandRegistry) createCgroup(runID string, l Limits) (*os.File, error) {
	c.mu.Lock()
	g := c.cgroups
	c.mu.Unlock()
	return g.create(runID, l)
}

// removeCgroup removes the control group of a program that has ended.
func (c *commandRegistry) removeCgroup(runID string) {
	c.mu.Lock()
	g := c.cgroups
	c.mu.Unlock()
	g.remove(runID, initialReapDelay)
}

// killCgroup kills all that is in the control group of a program, if it has one.
func (c *commandRegistry) killCgroup(runID string) {
	c.mu.Lock()
	g := c.cgroups
	c.mu.Unlock()
	g.kill(runID)
}

// scheduleScan is called with mu held.
func (c *commandRegistry) scheduleScan() {
	if !c.scanScheduled {
		c.scanScheduled = true
		time.AfterFunc(c.scanDelay, c.scanForLeftovers)
	}
}

// scanForLeftovers kills what ended programs have left, and goes on while there is something.
func (c *commandRegistry) scanForLeftovers() {
	start := time.Now()
	found := killByRunID(c.runIDPrefix, func(runID string) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		_, running := c.live[runID]
		return !running
	})
	if log := c.log.Load(); log != nil && found > 0 {
		log.Warn("killed processes that finished commands had detached", "processes", found)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	found += c.reapOrphans()
	c.scanScheduled, c.scanDelay = false, max(minScanInterval, scanIntervalFactor*time.Since(start))
	if found > 0 {
		c.scheduleScan()
	}
}

// killRun kills the processes with a mark.
func killRun(runID string) {
	registry.killCgroup(runID)
	killByRunID(runID, func(found string) bool { return found == runID })
}

// stopTime returns when all processes of the service were last asked to end; zero:
// never, as far as is known.
func (c *commandRegistry) stopTime() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard == nil {
		return time.Time{}
	}
	return c.guard.stopTime()
}
