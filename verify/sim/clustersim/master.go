package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster"
	masterfault "github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// master is one member of the cluster. It runs one process after another, each on a copy of its
// predecessor's disk.
type master struct {
	*simEnv
	index       int
	host        *host
	apiHost     *host      // nil if no SDK uses the API
	rng         *rand.Rand // used by the nemesis, and otherwise under mu
	clockOffset atomic.Int64
	driftRate   float64   // the drift of the wall clock: at 0.1 it gains six seconds a minute
	driftStart  time.Time // the start of the simulation, from which the clock drifts

	restarts  atomic.Int32 // how often it exited because Raft needed a restart
	hasBitRot atomic.Bool  // its data is corrupt, and it must heal by itself
	leaving   atomic.Bool  // it is being removed, and will rejoin as a new member

	mu        sync.Mutex
	current   *masterProcess // nil if no process is running
	processes int
}

// diskCopy describes the disk on which a process starts.
type diskCopy struct {
	dir string
	// intactDir is set if dir was damaged on purpose. It holds an undamaged copy, on which the next
	// process starts after one has refused to start on dir.
	intactDir string
	wiped     bool // the damage is that dir is empty
	joins     bool // dir was empty, and the process joins as a new member
}

// maxRestarts is how many times a master may need a restart in one simulation. Installing a
// snapshot over a log of another term requires one, and is rare.
const maxRestarts = 2

// masterProcess is one process of a master.
type masterProcess struct {
	diskCopy
	disk        *disk
	negotiator  *trust.Negotiator
	boot        int
	apiBoot     int
	lastApplied uint64 // guarded by journal.mu

	mu   sync.Mutex
	node *cluster.Node // nil until the node has started
}

func newMaster(env *simEnv, i int) *master {
	return &master{simEnv: env, index: i, host: env.net.hosts[raftAddress(i)], apiHost: env.net.hosts[apiAddress(i)], rng: env.newRand(uint64(100 + i))}
}

// runningNode returns the master's node, and a channel that is closed when its process exits. The
// node is nil while the process is starting, and both are nil if there is no process.
func (m *master) runningNode() (*cluster.Node, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current == nil {
		return nil, nil
	}
	return m.current.startedNode(), m.current.disk.dead
}

func (proc *masterProcess) startedNode() *cluster.Node {
	proc.mu.Lock()
	defer proc.mu.Unlock()
	return proc.node
}

// isLeader reports whether the master considers itself the leader.
func (m *master) isLeader() bool {
	n, _ := m.runningNode()
	if n == nil {
		return false
	}
	l, _ := n.Leader()
	return l.Self
}

// isDualLeader reports whether both this master and another one consider themselves the leader.
func (m *master) isDualLeader() bool {
	return m.isLeader() && slices.ContainsFunc(m.masters, func(o *master) bool { return o != m && o.isLeader() })
}

// nextDataDir allocates the data directory of the next process.
func (m *master) nextDataDir() string {
	m.processes++
	return m.dataDir()
}

func (m *master) dataDir() string {
	return filepath.Join(m.dir, masterName(m.index), fmt.Sprint(m.processes))
}

// start starts a process on a disk, whose directory need not exist.
func (m *master) start(p diskCopy) {
	if err := os.MkdirAll(filepath.Dir(p.dir), 0o700); err != nil {
		m.failf("make a disk: %v", err)
		return
	}
	m.mu.Lock()
	proc := &masterProcess{diskCopy: p, disk: newDisk(p.dir, m.newRand(uint64(1000*m.index+m.processes)), m.swarm.maxSyncTime), boot: m.net.startProcess(m.host)}
	if m.apiHost != nil {
		proc.apiBoot = m.net.startProcess(m.apiHost)
	}
	if m.newNegotiator != nil {
		proc.negotiator = m.newNegotiator(masterName(m.index))
	}
	proc.disk.flipped = p.intactDir != "" && !p.wiped
	proc.disk.onHangTooLong = func() { m.failf("%s goes on although a write has hung for %v", masterName(m.index), maxHangTime) }
	m.current = proc
	m.mu.Unlock()
	m.wg.Go(func() { m.runProcess(proc) })
}

// runProcess runs a process until it exits or is killed.
func (m *master) runProcess(proc *masterProcess) {
	n, err := cluster.Start(context.Background(), m.config(proc))
	if err != nil {
		m.handleExit(proc, err)
		return
	}
	proc.mu.Lock()
	proc.node = n
	proc.mu.Unlock()
	if m.apiHost != nil {
		m.wg.Go(func() { m.serveAPI(proc, n) })
	}
	select {
	case <-n.Done():
		m.recordCounters(n)
		m.handleExit(proc, n.Err())
	case <-proc.disk.dead:
		m.recordCounters(n)
		cancelled, cancel := context.WithCancel(context.Background())
		cancel()
		_ = n.Stop(cancelled) // a dead process has no effect
		m.removeDisk(proc)
	}
}

func (m *master) removeDisk(proc *masterProcess) {
	if err := errors.Join(os.RemoveAll(proc.disk.dir), os.RemoveAll(proc.disk.durableDir())); err != nil {
		m.failf("clear a disk: %v", err)
	}
}

func (m *master) config(proc *masterProcess) cluster.Config {
	c := cluster.DefaultConfig()
	c.Name = masterName(m.index)
	c.Bind = raftAddress(m.index)
	c.DataDir = proc.disk.dir
	c.GRPC = apiAddress(m.index)
	c.HTTP = masterName(m.index) + ":2"
	c.Version = "sim"
	for i := range m.swarm.masters {
		c.Peers = append(c.Peers, cluster.Peer{Name: masterName(i), Raft: raftAddress(i)})
	}
	c.SnapshotBytes = m.swarm.snapshotBytes
	c.SnapshotAge = m.swarm.snapshotAge
	c.TailBytes = m.swarm.tailBytes
	c.EventBytes = 1 << 20
	c.QueueDepth = 1024
	c.SessionTTL = sessionTTL
	c.ObservedDeath = m.swarm.fastFailover
	c.Logger, c.Negotiator = m.log, proc.negotiator
	c.Admit = m.requestJoin
	c.AutoRejoin = proc.intactDir == ""
	c.ScrubInterval = m.swarm.scrubInterval
	if proc.joins {
		c.Join, c.Rejoin = m.requestJoin, true
	}
	c.Simulate(cluster.Environment{
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return m.net.dial(ctx, m.host, proc.boot, addr)
		},
		Listen:      func(string) (net.Listener, error) { return m.net.listen(m.host, proc.boot) },
		WallClock:   m.wallClock,
		BeforeWrite: proc.disk.beforeWrite, Disk: proc.disk, SegmentBytes: 1 << 17, MinTrailingEntries: m.swarm.minTrailingEntries, Space: proc.disk.space,
		Applied:  func(e cluster.AppliedEntry) { m.journal.recordApplied(m, proc, e) },
		Restored: func(index uint64) { m.journal.recordRestore(proc, index) },
	})
	return c
}

// wallClock returns the time of the master's wall clock.
func (m *master) wallClock() time.Time {
	now := time.Now()
	return now.Add(time.Duration(m.clockOffset.Load() + m.commonClockJump.Load())).Add(time.Duration(m.driftRate * float64(now.Sub(m.driftStart))))
}

// handleExit handles a process that has exited by itself. It checks that the cause is legitimate,
// and if so, starts the next process on the appropriate disk.
func (m *master) handleExit(proc *masterProcess, cause error) {
	m.mu.Lock()
	if m.current != proc { // the process was killed, and its error is only a consequence
		m.mu.Unlock()
		m.removeDisk(proc)
		return
	}
	m.current = nil
	nextDisk := m.successorDisk(proc)
	m.mu.Unlock()
	m.dropConnections(false)
	faulty := proc.disk.isFaulty()
	_, err := proc.disk.copyTo(nextDisk.dir, false)
	close(proc.disk.dead)
	fatal, ok := errors.AsType[*masterfault.Error](cause)
	switch {
	case err != nil: // without a disk, every restart would fail in the same way
		m.failf("%s ended (%v): %v", masterName(m.index), cause, err)
		m.removeDisk(proc)
		return
	case cause == nil: // it was asked to stop
	case ok && fatal.Kind == masterfault.Identity && proc.wiped:
		m.reached("wiped master refused")
		m.diskLossVictim.Store(nil)
		nextDisk = diskCopy{dir: proc.intactDir}
	case ok && fatal.Kind == masterfault.Identity && m.leaving.Load():
		m.reached("removed member ended by itself")
		if err := os.RemoveAll(nextDisk.dir); err != nil {
			m.failf("empty a disk: %v", err)
		}
		nextDisk = diskCopy{dir: nextDisk.dir, joins: true}
	case ok && fatal.Kind == masterfault.Identity && proc.joins:
		m.reached("wiped master not taken in yet")
	case ok && fatal.Kind == masterfault.Disk && proc.intactDir != "" && !proc.wiped && proc.startedNode() == nil:
		m.reached("flipped bit refused")
		nextDisk = diskCopy{dir: proc.intactDir}
	case ok && fatal.Kind == masterfault.Disk && strings.Contains(cause.Error(), "restart this node"):
		m.reached("master ended for a new start")
		if m.restarts.Add(1) > maxRestarts {
			m.failf("%s ended %d times for a new start: %v", masterName(m.index), maxRestarts+1, cause)
		}
	case ok && fatal.Kind == masterfault.Disk && m.hasBitRot.Load():
		m.reached("master ended by damaged data")
	case ok && fatal.Kind == masterfault.Disk && faulty:
		m.reached("master ended by its disk")
	default: // restarting could loop forever without advancing virtual time
		m.failf("%s ended: %v", masterName(m.index), cause)
		m.removeDisk(proc)
		return
	}
	m.removeDisk(proc)
	m.runLater(500*time.Millisecond+m.randomDuration(m.rng, 3*time.Second), func() { m.start(nextDisk) })
}

// successorDisk returns the disk for the next process. It carries damage over until a process has
// started successfully on the damaged disk.
func (m *master) successorDisk(proc *masterProcess) diskCopy {
	p := diskCopy{dir: m.nextDataDir(), joins: proc.joins}
	if proc.wiped || proc.startedNode() == nil {
		p.intactDir, p.wiped = proc.intactDir, proc.wiped
	}
	return p
}

// kill kills the process, optionally with a power cut, and starts the next one after down. It
// returns false if no process is running.
func (m *master) kill(powerCut bool, down time.Duration) bool {
	nextDisk, ok := m.terminate(powerCut)
	if ok {
		m.runLater(down, func() { m.start(nextDisk) })
	}
	return ok
}

// terminate kills the process, and returns the disk for its successor. ok is false if no process is
// running. During a run only the nemesis calls it, while all other goroutines are blocked.
func (m *master) terminate(powerCut bool) (nextDisk diskCopy, ok bool) {
	m.mu.Lock()
	proc := m.current
	if proc == nil {
		m.mu.Unlock()
		return diskCopy{}, false
	}
	m.current = nil
	nextDisk = m.successorDisk(proc)
	m.mu.Unlock()
	lost, err := proc.disk.copyTo(nextDisk.dir, powerCut)
	if err == nil && powerCut && m.index == 1 {
		err = m.tearArchive(nextDisk.dir)
	}
	if err != nil {
		m.failf("%v", err)
	}
	if lost {
		m.reached("unsynced write lost")
	}
	if proc.disk.lostDirEntries {
		m.reached("unsynced name lost")
	}
	m.dropConnections(powerCut)
	close(proc.disk.dead)
	return nextDisk, true
}

// dropConnections tells the network that the process has exited.
func (m *master) dropConnections(powerCut bool) {
	m.net.endProcess(m.host, powerCut)
	if m.apiHost != nil {
		m.net.endProcess(m.apiHost, powerCut)
	}
}

// stopGracefully starts an orderly shutdown of the process.
func (m *master) stopGracefully() {
	n, _ := m.runningNode()
	if n == nil {
		return
	}
	m.wg.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := n.Stop(ctx); err == nil {
			m.reached("master stopped in order")
		}
	})
}

// recordCounters records a node's counters and alarms.
func (m *master) recordCounters(n *cluster.Node) {
	s := n.Status()
	for _, c := range []string{"observed_death_failovers", "silent_leader_failovers", "snapshots", "snapshots_installed", "snapshots_spared", "elections", "damage_repaired"} {
		m.reachedTimes("node counted "+c, s.Counters[c])
	}
	for _, a := range s.Alarms {
		m.reached("alarm " + a)
	}
}
