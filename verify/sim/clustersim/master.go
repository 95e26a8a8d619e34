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

// master is one place in the cluster: one process after another on one disk.
type master struct {
	*simEnv
	i     int
	host  *host
	api   *host      // nil: no program uses it
	rng   *rand.Rand // the nemesis's, and under mu
	clock atomic.Int64
	rate  float64   // the wall clock's, above the time's own: 0.1 gains six seconds a minute
	began time.Time // start of the simulation; from then on the clock drifts by rate

	restarted atomic.Int32 // how often it ended because its Raft needed a restart
	rotten    atomic.Bool  // its data is damaged, and it has to heal by itself
	leaving   atomic.Bool  // it is removed, and comes back as a new member

	mu        sync.Mutex
	now       *masterProcess // nil: no process runs
	processes int
}

// diskCopy is a disk that a process is started on.
type diskCopy struct {
	dir   string
	good  string // the undamaged copy, for when it refuses dir
	wiped bool   // the damage is that dir is empty
	joins bool   // dir was empty, and it joins again as a new member
}

// maxRestarts is how many restarts of a master in one simulation are accepted: a snapshot over a
// log of another term needs one, and is rare.
const maxRestarts = 2

// masterProcess is one process of a master.
type masterProcess struct {
	diskCopy
	disk    *disk
	gate    *trust.Negotiator
	boot    int
	apiBoot int
	index   uint64 // applied last; the journal's

	mu   sync.Mutex
	node *cluster.Node // nil until it has started
}

func newMaster(env *simEnv, i int) *master {
	return &master{simEnv: env, i: i, host: env.net.hosts[address(i)], api: env.net.hosts[apiAddress(i)], rng: env.random(uint64(100 + i))}
}

// up returns the running node and its end, nil when there is none.
func (m *master) up() (*cluster.Node, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.now == nil {
		return nil, nil
	}
	return m.now.running(), m.now.disk.dead
}

func (l *masterProcess) running() *cluster.Node {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.node
}

// leads reports whether the master considers itself the leader.
func (m *master) leads() bool {
	n, _ := m.up()
	if n == nil {
		return false
	}
	l, _ := n.Leader()
	return l.Self
}

// deposed reports whether the master considers itself the leader while another one does, too.
func (m *master) deposed() bool {
	return m.leads() && slices.ContainsFunc(m.masters, func(o *master) bool { return o != m && o.leads() })
}

// next returns the directory of the next process.
func (m *master) next() string {
	m.processes++
	return m.path()
}

func (m *master) path() string { return filepath.Join(m.dir, name(m.i), fmt.Sprint(m.processes)) }

// start runs a process on a disk, whose directory is there or not.
func (m *master) start(p diskCopy) {
	if err := os.MkdirAll(filepath.Dir(p.dir), 0o700); err != nil {
		m.failf("make a disk: %v", err)
		return
	}
	m.mu.Lock()
	l := &masterProcess{diskCopy: p, disk: newDisk(p.dir, m.random(uint64(1000*m.i+m.processes)), m.swarm.sync), boot: m.net.begin(m.host)}
	if m.api != nil {
		l.apiBoot = m.net.begin(m.api)
	}
	if m.gates != nil {
		l.gate = m.gates(name(m.i))
	}
	l.disk.flipped = p.good != "" && !p.wiped
	l.disk.endless = func() { m.failf("%s goes on although a write has hung for %v", name(m.i), hangLasts) }
	m.now = l
	m.mu.Unlock()
	m.wg.Go(func() { m.live(l) })
}

// live runs a process until it ends.
func (m *master) live(l *masterProcess) {
	n, err := cluster.Start(context.Background(), m.config(l))
	if err != nil {
		m.exited(l, err)
		return
	}
	l.mu.Lock()
	l.node = n
	l.mu.Unlock()
	if m.api != nil {
		m.wg.Go(func() { m.serve(l, n) })
	}
	select {
	case <-n.Done():
		m.recordCounters(n)
		m.exited(l, n.Err())
	case <-l.disk.dead:
		m.recordCounters(n)
		gone, cancel := context.WithCancel(context.Background())
		cancel()
		_ = n.Stop(gone) // a dead process has no effect
		m.clear(l)
	}
}

func (m *master) clear(l *masterProcess) {
	if err := errors.Join(os.RemoveAll(l.disk.dir), os.RemoveAll(l.disk.durable())); err != nil {
		m.failf("clear a disk: %v", err)
	}
}

func (m *master) config(l *masterProcess) cluster.Config {
	c := cluster.DefaultConfig()
	c.Name, c.Bind, c.DataDir = name(m.i), address(m.i), l.disk.dir
	c.GRPC, c.HTTP, c.Version = apiAddress(m.i), name(m.i)+":2", "sim"
	for i := range m.swarm.masters {
		c.Peers = append(c.Peers, cluster.Peer{Name: name(i), Raft: address(i)})
	}
	c.SnapshotBytes, c.SnapshotAge, c.TailBytes = m.swarm.snapshotBytes, m.swarm.snapshotAge, m.swarm.tailBytes
	c.EventBytes, c.QueueDepth, c.SessionTTL, c.ObservedDeath = 1<<20, 1024, ttl, m.swarm.observedDeath
	c.Logger, c.Negotiator = m.log, l.gate
	c.Admit, c.AutoRejoin, c.ScrubInterval = m.askToJoin, l.good == "", m.swarm.scrubInterval
	if l.joins {
		c.Join, c.Rejoin = m.askToJoin, true
	}
	c.Simulate(cluster.Environment{
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return m.net.dial(ctx, m.host, l.boot, addr)
		},
		Listen:      func(string) (net.Listener, error) { return m.net.listen(m.host, l.boot) },
		WallClock:   m.wall,
		BeforeWrite: l.disk.store, Disk: l.disk, SegmentBytes: 1 << 17, MinTrailingEntries: m.swarm.trailing, Space: l.disk.space,
		Applied:  func(e cluster.AppliedEntry) { m.journal.applied(m, l, e) },
		Restored: func(index uint64) { m.journal.restored(l, index) },
	})
	return c
}

// wall is the master's wall clock.
func (m *master) wall() time.Time {
	now := time.Now()
	return now.Add(time.Duration(m.clock.Load() + m.slept.Load())).Add(time.Duration(m.rate * float64(now.Sub(m.began))))
}

// exited handles a process that ended by itself: it checks the reason, and starts the next process
// if that is what such an end requires.
func (m *master) exited(l *masterProcess, why error) {
	m.mu.Lock()
	if m.now != l { // it was killed, and a fall is what that looks like
		m.mu.Unlock()
		m.clear(l)
		return
	}
	m.now = nil
	then := m.after(l)
	m.mu.Unlock()
	m.endConnections(false)
	faulty := l.disk.faulty()
	_, err := l.disk.image(then.dir, false)
	close(l.disk.dead)
	fatal, ok := errors.AsType[*masterfault.Error](why)
	switch {
	case err != nil: // without a disk, each new start would fail in the same way
		m.failf("%s ended (%v): %v", name(m.i), why, err)
		m.clear(l)
		return
	case why == nil: // it was asked to stop
	case ok && fatal.Kind == masterfault.Identity && l.wiped:
		m.reached("wiped master refused")
		m.losing.Store(nil)
		then = diskCopy{dir: l.good}
	case ok && fatal.Kind == masterfault.Identity && m.leaving.Load():
		m.reached("removed member ended by itself")
		if err := os.RemoveAll(then.dir); err != nil {
			m.failf("empty a disk: %v", err)
		}
		then = diskCopy{dir: then.dir, joins: true}
	case ok && fatal.Kind == masterfault.Identity && l.joins:
		m.reached("wiped master not taken in yet")
	case ok && fatal.Kind == masterfault.Disk && l.good != "" && !l.wiped && l.running() == nil:
		m.reached("flipped bit refused")
		then = diskCopy{dir: l.good}
	case ok && fatal.Kind == masterfault.Disk && strings.Contains(why.Error(), "restart this node"):
		if m.reached("master ended for a new start"); m.restarted.Add(1) > maxRestarts {
			m.failf("%s ended %d times for a new start: %v", name(m.i), maxRestarts+1, why)
		}
	case ok && fatal.Kind == masterfault.Disk && m.rotten.Load():
		m.reached("master ended by damaged data")
	case ok && fatal.Kind == masterfault.Disk && faulty:
		m.reached("master ended by its disk")
	default: // starting it again could go on for ever, at one moment of virtual time
		m.failf("%s ended: %v", name(m.i), why)
		m.clear(l)
		return
	}
	m.clear(l)
	m.later(500*time.Millisecond+m.chance(m.rng, 3*time.Second), func() { m.start(then) })
}

// after returns the disk for the next process. Damage is carried over until a process has started
// from it.
func (m *master) after(l *masterProcess) diskCopy {
	p := diskCopy{dir: m.next(), joins: l.joins}
	if l.wiped || l.running() == nil {
		p.good, p.wiped = l.good, l.wiped
	}
	return p
}

// kill ends the process at once, with the power or alone, and starts the next one after
// a while.
func (m *master) kill(power bool, down time.Duration) bool {
	then, ok := m.end(power)
	if ok {
		m.later(down, func() { m.start(then) })
	}
	return ok
}

// end ends the process at once and returns the disk of the one that follows it; false
// when none runs. Only the nemesis calls it, while nothing else moves.
func (m *master) end(power bool) (then diskCopy, ok bool) {
	m.mu.Lock()
	l := m.now
	if l == nil {
		m.mu.Unlock()
		return diskCopy{}, false
	}
	m.now = nil
	then = m.after(l)
	m.mu.Unlock()
	lost, err := l.disk.image(then.dir, power)
	if err == nil && power && m.i == 1 {
		err = m.tearArchive(then.dir)
	}
	if err != nil {
		m.failf("%v", err)
	}
	if lost {
		m.reached("unsynced write lost")
	}
	if l.disk.renamed {
		m.reached("unsynced name lost")
	}
	m.endConnections(power)
	close(l.disk.dead)
	return then, true
}

// endConnections ends the process for the network.
func (m *master) endConnections(power bool) {
	m.net.end(m.host, power)
	if m.api != nil {
		m.net.end(m.api, power)
	}
}

// stop ends the process in good order.
func (m *master) stop() {
	n, _ := m.up()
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
