package clustersim

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing/synctest"
	"time"
)

// fault is a kind of fault that the nemesis injects. Most heal by themselves.
type fault struct {
	kind       string
	needsPeers bool // the fault needs more than one master
	inject     func(n *nemesis)
}

// nemesis injects one fault after another. Only the nemesis kills processes, and only while all
// other goroutines are blocked, so that the disk looks as it would after a crash.
type nemesis struct {
	*simEnv
	rng       *rand.Rand
	witnesses witnesses
}

// newNemesis returns a nemesis whose witnesses run until ctx is done.
func newNemesis(ctx context.Context, env *simEnv) *nemesis {
	return &nemesis{simEnv: env, rng: env.newRand(2), witnesses: newWitnesses(ctx, env)}
}

var faults = []fault{
	{"kill", false, func(n *nemesis) { n.kill(n.randomTarget(), false) }},
	{"power cut", false, func(n *nemesis) { n.kill(n.randomTarget(), true) }},
	{"kill all", false, func(n *nemesis) { n.killAll() }},
	{"long away", true, func(n *nemesis) { n.killFollowerForLong() }},
	{"stop in order", false, func(n *nemesis) { n.randomTarget().stopGracefully() }},
	{"hand over", true, func(n *nemesis) { n.handOver("") }},
	{"hand over to a laggard", true, func(n *nemesis) { n.handOverToLaggard() }},
	{"cut off", true, func(n *nemesis) { n.partition(n.randomTarget(), true, true) }},
	{"one-way", true, func(n *nemesis) { n.partitionOneWay(n.randomTarget()) }},
	{"no majority", true, func(n *nemesis) { n.isolateAll() }},
	{"one link", true, func(n *nemesis) { n.cutOneLink() }},
	{"reject", true, func(n *nemesis) { n.rejectConnections(n.randomTarget()) }},
	{"short reject", true, func(n *nemesis) { n.deposeThreeLeaders() }},
	{"clog", true, func(n *nemesis) { n.clogLink() }},
	{"pause", true, func(n *nemesis) { n.pauseMaster(n.randomTarget(), n.randomDuration(n.rng, 1500*time.Millisecond)) }},
	{"disk stalls", false, func(n *nemesis) { n.hangDisk(n.randomTarget(), 2*time.Second) }},
	{"disk hangs", false, func(n *nemesis) { n.hangDisk(n.randomTarget(), 50*time.Second) }},
	{"all disks hang", false, func(n *nemesis) { n.hangAllDisks() }},
	{"disk fails", false, func(n *nemesis) { n.breakDisk(n.randomTarget(), false) }},
	{"disk full", false, func(n *nemesis) { n.breakDisk(n.randomTarget(), true) }},
	{"disk low", false, func(n *nemesis) { n.lowDisk(n.randomTarget()) }},
	{"bit flip", true, func(n *nemesis) { n.randomTarget().corruptLog(n.rng) }},
	{"clock jump", false, func(n *nemesis) { n.jumpClock(n.randomTarget()) }},
	{"worker kill", false, func(n *nemesis) { n.killWorker() }},
	{"worker freeze", false, func(n *nemesis) { n.freezeWorker() }},
	{"caller apart", true, func(n *nemesis) { n.partitionCaller() }},
	{"disk lost", true, func(n *nemesis) { n.randomTarget().loseDisk(n.rng) }},
	{"member removed", true, func(n *nemesis) { n.randomTarget().removeAndRejoin() }},
	{"bit rot", true, func(n *nemesis) { n.randomTarget().injectBitRot(n.rng) }},
	{"all clocks jump", false, func(n *nemesis) { n.jumpAllClocks() }},
}

// run injects faults until ctx is done.
func (n *nemesis) run(ctx context.Context) {
	enabled := make([]fault, 0, len(faults))
	for _, kind := range n.swarm.faults {
		for _, f := range faults {
			if f.kind == kind {
				enabled = append(enabled, f)
			}
		}
	}
	for len(enabled) > 0 {
		if sleep(ctx, n.swarm.faultInterval/2+n.randomDuration(n.rng, n.swarm.faultInterval)) != nil {
			return
		}
		synctest.Wait()
		f := enabled[n.rng.IntN(len(enabled))]
		n.log.Info("fault", "kind", f.kind)
		n.redirectLoopUntil.Store(time.Now().Add(n.randomDuration(n.rng, 5*time.Second)).UnixNano())
		f.inject(n)
		n.reached("fault: " + f.kind)
	}
}

// randomTarget returns the leader half of the time, and otherwise a random master.
func (n *nemesis) randomTarget() *master {
	for _, m := range n.masters {
		if m.isLeader() && n.rng.IntN(2) == 0 {
			return m
		}
	}
	return n.masters[n.rng.IntN(len(n.masters))]
}

// faultDuration returns a random duration for a fault, usually a few seconds.
func (n *nemesis) faultDuration() time.Duration {
	if n.rng.IntN(5) == 0 {
		return n.randomDuration(n.rng, 30*time.Second)
	}
	return n.randomDuration(n.rng, 5*time.Second)
}

func (n *nemesis) kill(m *master, powerCut bool) {
	wasLeader := m.isLeader()
	down := n.faultDuration()
	if n.rng.IntN(3) == 0 {
		down = n.randomDuration(n.rng, 200*time.Millisecond)
	}
	if m.kill(powerCut, down) && wasLeader {
		n.reached("leader killed")
	}
}

// killFollowerForLong kills a follower for so long that it may need a snapshot.
func (n *nemesis) killFollowerForLong() {
	for _, i := range n.rng.Perm(len(n.masters)) {
		if m := n.masters[i]; !m.isLeader() {
			m.kill(false, 20*time.Second+n.randomDuration(n.rng, 40*time.Second))
			return
		}
	}
}

func (n *nemesis) killAll() {
	powerCut := n.rng.IntN(2) == 0
	for _, m := range n.masters {
		m.kill(powerCut, n.randomDuration(n.rng, 4*time.Second))
	}
}

// changeLinkFor turns a fault on for the link from one master to another, and turns it off after d.
func (n *nemesis) changeLinkFor(from, to *master, d time.Duration, do func(l *link, on bool)) {
	n.net.updateLink(from.host, to.host, func(l *link) { do(l, true) })
	n.runLater(d, func() { n.net.updateLink(from.host, to.host, func(l *link) { do(l, false) }) })
}

func setCut(l *link, on bool) { l.cut = on }

// partition separates a master from all the others, in one direction or both.
func (n *nemesis) partition(m *master, out, in bool) {
	d := n.faultDuration()
	if m.isLeader() {
		n.reached("leader cut off")
	}
	for _, o := range n.masters {
		if o == m {
			continue
		}
		if out {
			n.changeLinkFor(m, o, d, setCut)
		}
		if in {
			n.changeLinkFor(o, m, d, setCut)
		}
	}
}

func (n *nemesis) partitionOneWay(m *master) {
	out := n.rng.IntN(2) == 0
	n.partition(m, out, !out)
}

// isolateAll disconnects all masters from each other.
func (n *nemesis) isolateAll() {
	for _, m := range n.masters {
		n.partition(m, true, false)
	}
}

// cutOneLink separates two masters, which the others can still reach.
func (n *nemesis) cutOneLink() {
	a, b := n.rng.IntN(len(n.masters)), n.rng.IntN(len(n.masters))
	if a != b {
		d := n.faultDuration()
		n.changeLinkFor(n.masters[a], n.masters[b], d, setCut)
		n.changeLinkFor(n.masters[b], n.masters[a], d, setCut)
	}
}

// rejectConnections puts a firewall around a master, so that it looks dead to the others.
func (n *nemesis) rejectConnections(m *master) {
	if m.isLeader() {
		n.witnesses.watchLeader(m)
	}
	n.firewall(m, n.faultDuration())
}

// firewall rejects all connections between a master and the others for d.
func (n *nemesis) firewall(m *master, d time.Duration) {
	for _, o := range n.masters {
		if o != m {
			n.changeLinkFor(m, o, d, setReject)
			n.changeLinkFor(o, m, d, setReject)
		}
	}
}

func setReject(l *link, on bool) { l.reject = on }

// leaderLease is how long a leader without contact to a quorum still considers itself the leader.
const leaderLease = 500 * time.Millisecond

// deposeThreeLeaders calls deposeLeader three times, because the situations that this can cause are
// rare. It waits in between, because masters that observe a leader's death start an election at
// most every five seconds.
func (n *nemesis) deposeThreeLeaders() {
	for range 3 {
		if i := slices.IndexFunc(n.masters, (*master).isLeader); i >= 0 {
			n.deposeLeader(n.masters[i])
		}
		_ = sleep(context.Background(), 5*time.Second)
	}
}

// deposeLeader makes a leader look dead until the others have elected a new one. The new leader's
// heartbeats then reach the old leader while it still considers itself the leader, and while
// clients still call it. The new leader's entries arrive later. The old leader learns nothing by
// itself, because no master accepts its connections (hashicorp/raft#695).
func (n *nemesis) deposeLeader(m *master) {
	n.firewall(m, 2*leaderLease)
	for until := time.Now().Add(leaderLease); time.Now().Before(until) && !m.isDualLeader(); {
		_ = sleep(context.Background(), 2*time.Millisecond)
	}
	for _, o := range n.masters {
		n.net.updateLink(o.host, m.host, func(l *link) { l.reject, l.narrowUntil = false, time.Now().Add(leaderLease) })
	}
	n.witnesses.writeOnce(m)
}

// clogLink delays all traffic on one link for a few seconds.
func (n *nemesis) clogLink() {
	a, b := n.rng.IntN(len(n.masters)), n.rng.IntN(len(n.masters))
	if a != b {
		until := time.Now().Add(n.randomDuration(n.rng, 6*time.Second))
		n.net.updateLink(n.masters[a].host, n.masters[b].host, func(l *link) { l.cloggedUntil = until })
	}
}

// pauseMaster delays everything that a master sends, receives and writes. To the others, it looks
// like a virtual machine that its hypervisor has paused. The master's own timers keep running.
func (n *nemesis) pauseMaster(m *master, d time.Duration) {
	until := time.Now().Add(d)
	for _, o := range n.masters {
		if o != m {
			n.net.updateLink(m.host, o.host, func(l *link) { l.cloggedUntil = until })
			n.net.updateLink(o.host, m.host, func(l *link) { l.cloggedUntil = until })
		}
	}
	m.updateDisk(func(x *disk) { x.hangUntil, x.hasHung = until, true })
}

// updateDisk changes the disk of the running process, if there is one.
func (m *master) updateDisk(do func(d *disk)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current != nil {
		m.current.disk.update(do)
	}
}

func (n *nemesis) hangDisk(m *master, limit time.Duration) {
	d := n.randomDuration(n.rng, limit)
	if d > 2*time.Second {
		n.reached("disk hung for longer than its deadline")
	}
	if d > 31*time.Second {
		n.reached("disk hung for good")
	}
	m.updateDisk(func(x *disk) { x.hangUntil, x.hasHung = time.Now().Add(d), true })
}

func (n *nemesis) hangAllDisks() {
	d := n.randomDuration(n.rng, 10*time.Second)
	for _, m := range n.masters {
		m.updateDisk(func(x *disk) { x.hangUntil, x.hasHung = time.Now().Add(d), true })
	}
}

func (n *nemesis) breakDisk(m *master, full bool) {
	m.updateDisk(func(x *disk) { x.broken, x.full = true, full })
}

func (n *nemesis) lowDisk(m *master) {
	m.updateDisk(func(x *disk) { x.low = true })
	n.runLater(n.faultDuration()+5*time.Second, func() { m.updateDisk(func(x *disk) { x.low = false }) })
}

func (n *nemesis) jumpClock(m *master) {
	offset := n.randomDuration(n.rng, 576*time.Second) - 288*time.Second
	if n.rng.IntN(4) == 0 {
		offset *= 100 // still less than the retention period of tasks
	}
	m.clockOffset.Store(int64(offset))
}

// jumpAllClocks sets all clocks forward, as after the host was suspended, or slightly back.
func (n *nemesis) jumpAllClocks() {
	// maxTotalJump plus the largest jump of a single clock (see jumpClock) is less than the
	// retention period of tasks.
	const maxTotalJump = 6 * time.Hour
	total := time.Duration(n.commonClockJump.Load())
	if n.rng.IntN(3) == 0 {
		n.commonClockJump.Store(int64(total - n.randomDuration(n.rng, time.Minute)))
	} else {
		n.commonClockJump.Store(int64(total + n.randomDuration(n.rng, maxTotalJump-total)/2))
	}
}

func (n *nemesis) killWorker() {
	if kill := n.workers[n.rng.IntN(len(n.workers))].kill.Load(); kill != nil {
		(*kill)()
	}
}

func (n *nemesis) freezeWorker() {
	w := n.workers[n.rng.IntN(len(n.workers))]
	w.frozenUntil.Store(time.Now().Add(n.randomDuration(n.rng, 30*time.Second)).UnixNano())
}

// partitionCaller temporarily separates a random caller from some of the masters.
func (n *nemesis) partitionCaller() {
	c := n.callers[n.rng.IntN(len(n.callers))]
	c.setUnreachable(n.rng.Uint64N(1 << len(n.masters)))
	n.runLater(n.faultDuration(), func() { c.setUnreachable(0) })
}
