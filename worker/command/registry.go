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

// runIDEnvPrefix starts the environment entry that holds a command's run id. Descendants inherit
// the entry, so it identifies them even after they have left the process group.
const runIDEnvPrefix = "TASKRAFT_RUN="

// The delay between two scans for leftover processes is at least minScanInterval, and at least
// scanIntervalFactor times the duration of the last scan. Scans thus use at most 1 % of one CPU.
const (
	minScanInterval    = 500 * time.Millisecond
	scanIntervalFactor = 100
)

// commandRegistry tracks the commands that all handlers of this process run. There is a single
// registry, because the guard and the scans for leftover processes apply to the whole process.
type commandRegistry struct {
	runIDPrefix string // random prefix of all run ids of this process
	log         atomic.Pointer[slog.Logger]
	// killByRunID kills the processes that finished commands have left behind. It is a field so
	// that tests can replace the package's function.
	killByRunID func(prefix string, shouldKill func(runID string) bool) int

	mu            sync.Mutex
	lastRunNumber uint64
	live          map[string]int // process group by run id; 0 until the command has started
	// launchRequests passes functions to the OS thread from which all commands are started. It is
	// nil while no command is running.
	launchRequests    chan func()
	guard             *guard        // nil if there is no guard
	cgroups           *cgroupParent // nil unless commands get their own cgroups
	scanScheduled     bool          // a scan is scheduled or running
	needsLeftoverScan bool          // a command has finished since the last scan started
	scanDelay         time.Duration // delay before the next scan
	orphans           map[int]bool  // zombies seen by the previous reapOrphans
}

var registry = commandRegistry{
	runIDPrefix: rand.Text() + "-",
	killByRunID: killByRunID,
	live:        map[string]int{},
	scanDelay:   minScanInterval,
}

// ensureGuard starts the guard process if there is none.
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

// register allocates the run id for a command that is about to start. The caller must call
// unregister.
func (c *commandRegistry) register() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastRunNumber++
	runID := c.runIDPrefix + strconv.FormatUint(c.lastRunNumber, 36)
	c.live[runID] = 0
	return runID
}

// setProcessGroup records the process group of a command that has started, and tells the guard.
func (c *commandRegistry) setProcessGroup(runID string, pgid int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live[runID] = pgid
	if c.guard != nil && c.guard.send(pgid) {
		return
	}
	// There is no guard yet, or it was killed. Start a new one and tell it all running groups. If
	// that fails, the next command tries again.
	if c.guard != nil {
		c.guard.close()
	}
	c.guard, _ = startGuard(c.runIDPrefix)
	if c.guard == nil {
		return
	}
	for _, pgid := range c.live {
		if pgid != 0 {
			c.guard.send(pgid)
		}
	}
}

// hasProcessGroup reports whether a running command was started in the process group pgid.
func (c *commandRegistry) hasProcessGroup(pgid int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, group := range c.live {
		if group == pgid {
			return true
		}
	}
	return false
}

// processGroupExited tells the guard that a process group no longer exists.
func (c *commandRegistry) processGroupExited(pgid int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard != nil {
		c.guard.send(-pgid)
	}
}

// unregister removes a finished command, and schedules a scan that kills any processes that it has
// left outside its process group.
func (c *commandRegistry) unregister(runID string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.live, runID)
	if len(c.live) == 0 {
		c.stopLaunching()
	}
	c.needsLeftoverScan = true
	c.scheduleScan()
}

// enableCgroups prepares for commands to get their own cgroups, with the controllers that l needs.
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

// createCgroup creates the cgroup of a command, and returns its open directory.
func (c *commandRegistry) createCgroup(runID string, l Limits) (*os.File, error) {
	c.mu.Lock()
	g := c.cgroups
	c.mu.Unlock()
	return g.create(runID, l)
}

// removeCgroup removes the cgroup of a finished command.
func (c *commandRegistry) removeCgroup(runID string) {
	c.mu.Lock()
	g := c.cgroups
	c.mu.Unlock()
	g.remove(runID, initialReapDelay)
}

// killCgroup kills all processes in the cgroup of a command, if it has one.
func (c *commandRegistry) killCgroup(runID string) {
	c.mu.Lock()
	g := c.cgroups
	c.mu.Unlock()
	g.kill(runID)
}

// scheduleScan schedules scanForLeftovers, unless a scan is already scheduled. The caller must hold
// c.mu.
func (c *commandRegistry) scheduleScan() {
	if !c.scanScheduled {
		c.scanScheduled = true
		time.AfterFunc(c.scanDelay, c.scanForLeftovers)
	}
}

// scanForLeftovers kills the processes that finished commands have left behind, and reaps orphans.
// It schedules another scan if it has found any, or if a command has finished in the meantime.
func (c *commandRegistry) scanForLeftovers() {
	c.mu.Lock()
	c.needsLeftoverScan = false
	c.mu.Unlock()
	start := time.Now()
	found := c.killByRunID(c.runIDPrefix, func(runID string) bool {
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
	c.scanScheduled = false
	c.scanDelay = max(minScanInterval, scanIntervalFactor*time.Since(start))
	if found > 0 || c.needsLeftoverScan {
		c.scheduleScan()
	}
}

// killRun kills the processes in the cgroup of a run, and all processes with its run id.
func killRun(runID string) {
	registry.killCgroup(runID)
	killByRunID(runID, func(found string) bool { return found == runID })
}

// stopTime returns when the service manager last signalled all processes of the service to stop, as
// observed by the guard. It returns zero if no such signal is known.
func (c *commandRegistry) stopTime() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guard == nil {
		return time.Time{}
	}
	return c.guard.stopTime()
}
