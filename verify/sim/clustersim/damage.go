package clustersim

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"time"

	"github.com/taskraft/taskraft/cluster"
	masterfault "github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
)

// damage ends the master's process and returns its disk, and where the next process
// will look for one; ok is false when none runs.
func (m *master) damage() (whole diskCopy, bad string, ok bool) {
	whole, ok = m.end(false)
	if !ok {
		return diskCopy{}, "", false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return whole, m.next(), true
}

// flip changes a bit of the log of a master that may not rejoin by itself, so any number of masters
// can suffer it at once. The master must refuse to start from it; then it gets its own disk back.
func (m *master) flip(rng *rand.Rand) {
	if m.rotten.Load() { // the same bit could flip back
		return
	}
	whole, bad, ok := m.damage()
	if !ok {
		return
	}
	then := whole
	if whole.good == "" { // else it has damage already
		err := os.CopyFS(bad, os.DirFS(whole.dir))
		done := false
		if err == nil {
			done, err = flipInLog(bad, rng)
		}
		if err != nil {
			m.failf("flip a bit: %v", err)
		}
		if done {
			then = diskCopy{dir: bad, good: whole.dir, joins: whole.joins}
		}
	}
	m.later(m.chance(rng, time.Second), func() { m.start(then) })
}

// lose takes the master's disk away. Only one master at a time: what two of three have lost is
// lost for good. A process that finds an empty disk must not take part, since it would vote in the
// place of one that knew more. It gets its own disk back when it has refused, or is told to join
// as a new member.
func (m *master) lose(rng *rand.Rand) {
	leader := m.leading()
	if leader == nil || !m.losing.CompareAndSwap(nil, m) {
		return
	}
	old := m.serverID(leader)
	whole, bad, ok := m.damage()
	if !ok {
		m.losing.Store(nil)
		return
	}
	if rng.IntN(2) == 0 {
		m.later(m.chance(rng, time.Second), func() { m.start(diskCopy{dir: bad, good: whole.dir, wiped: true}) })
		return
	}
	m.later(m.chance(rng, 5*time.Second), func() {
		m.start(diskCopy{dir: bad, joins: true})
		if m.within(replaceWithin, func() bool { return m.replaced(old) }) {
			m.reached("lost master replaced")
			m.losing.Store(nil)
		} else {
			m.failf("%s did not get its lost predecessor's place within %v", name(m.i), replaceWithin)
		}
	})
}

// remove makes the leader remove a working member, which may be the leader itself. The member's
// process ends for that, and its machine joins again with an empty disk, as a new member. Only one
// at a time, and not while a disk is lost: the others must be a majority.
func (m *master) remove() {
	leader := m.leading()
	if leader == nil || !m.losing.CompareAndSwap(nil, m) {
		return
	}
	old, led := m.serverID(leader), m.leads()
	if old == "" {
		m.losing.Store(nil)
		return
	}
	m.leaving.Store(true)
	m.wg.Go(func() {
		defer m.leaving.Store(false)
		switch refusal, ok := m.removeMember(old); {
		case !ok:
			m.failf("%s was neither removed nor refused within %v", name(m.i), replaceWithin)
		case refusal != nil:
			m.reached("removal refused")
			m.losing.Store(nil)
		case !m.within(replaceWithin, func() bool { return m.replaced(old) }):
			m.failf("%s was removed and is no new member within %v", name(m.i), replaceWithin)
		default:
			m.reached("member removed and taken in again")
			if led {
				m.reached("leader removed and taken in again")
			}
			m.losing.Store(nil)
		}
	})
}

// removeMember asks the current leader, repeatedly, until the member with that id is removed or
// the removal is refused. If a leader that was about to remove it is lost, its change may be lost
// or not: a refusal after that is not final.
func (m *master) removeMember(id string) (refusal error, ok bool) {
	asked := false
	ok = m.within(replaceWithin, func() bool {
		n := m.leading()
		if n == nil {
			return false
		}
		if now := m.serverID(n); now != id {
			return now != "" // it is a new member already
		}
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		err := n.RemoveMember(ctx, name(m.i))
		if !asked && (errors.Is(err, masterfault.ErrWouldLoseQuorum) || errors.Is(err, masterfault.ErrNoSuccessor)) {
			refusal = err
		}
		asked = true
		return err == nil || refusal != nil
	})
	return refusal, ok
}

// replaceWithin is more than faults last: nothing else may keep a majority from it.
const replaceWithin = 10 * time.Minute

// serverID returns the master's id as another knows it, "" if it has no vote.
func (m *master) serverID(n *cluster.Node) string {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for _, x := range n.Members(ctx) {
		if x.Name == name(m.i) && x.Voter {
			return x.ServerID
		}
	}
	return ""
}

// replaced reports whether the master votes under another id.
func (m *master) replaced(old string) bool {
	n := m.leading()
	if n == nil {
		return false
	}
	id := m.serverID(n)
	return id != "" && id != old
}

// askToJoin asks every master to add a new member, until the leader answers.
func (m *master) askToJoin(ctx context.Context, _ []string, j cluster.Joiner) (cluster.Admission, error) {
	for {
		for _, o := range m.masters {
			n, _ := o.up()
			if n == nil || o == m {
				continue
			}
			a, err := n.AddMember(ctx, j)
			_, moved := errors.AsType[*leader.NotLeaderError](err)
			if !moved && !errors.Is(err, leader.ErrUncertain) && !errors.Is(err, leader.ErrStopped) {
				return a, err
			}
		}
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return cluster.Admission{}, err
		}
	}
}
