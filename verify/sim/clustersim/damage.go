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

// killForDamage ends the master's process and returns its disk, and where the next process
// will look for one; ok is false when none runs.
func (m *master) killForDamage() (intact diskCopy, damagedDir string, ok bool) {
	intact, ok = m.terminate(false)
	if !ok {
		return diskCopy{}, "", false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return intact, m.nextDataDir(), true
}

// corruptLog changes a bit of the log of a master that may not rejoin by itself, so any number of masters
// can suffer it at once. The master must refuse to start from it; then it gets its own disk back.
func (m *master) corruptLog(rng *rand.Rand) {
	if m.hasBitRot.Load() { // the same bit could flip back
		return
	}
	intact, damagedDir, ok := m.killForDamage()
	if !ok {
		return
	}
	nextDisk := intact
	if intact.intactDir == "" { // else it has damage already
		err := os.CopyFS(damagedDir, os.DirFS(intact.dir))
		done := false
		if err == nil {
			done, err = flipInLog(damagedDir, rng)
		}
		if err != nil {
			m.failf("flip a bit: %v", err)
		}
		if done {
			nextDisk = diskCopy{dir: damagedDir, intactDir: intact.dir, joins: intact.joins}
		}
	}
	m.runLater(m.randomDuration(rng, time.Second), func() { m.start(nextDisk) })
}

// loseDisk takes the master's disk away. Only one master at a time: what two of three have lost is
// lost for good. A process that finds an empty disk must not take part, since it would vote in the
// place of one that knew more. It gets its own disk back when it has refused, or is told to join
// as a new member.
func (m *master) loseDisk(rng *rand.Rand) {
	leader := m.leaderNode()
	if leader == nil || !m.diskLossVictim.CompareAndSwap(nil, m) {
		return
	}
	old := m.serverID(leader)
	intact, emptyDir, ok := m.killForDamage()
	if !ok {
		m.diskLossVictim.Store(nil)
		return
	}
	if rng.IntN(2) == 0 {
		m.runLater(m.randomDuration(rng, time.Second), func() { m.start(diskCopy{dir: emptyDir, intactDir: intact.dir, wiped: true}) })
		return
	}
	m.runLater(m.randomDuration(rng, 5*time.Second), func() {
		m.start(diskCopy{dir: emptyDir, joins: true})
		if m.waitUntil(replaceTimeout, func() bool { return m.wasReplaced(old) }) {
			m.reached("lost master replaced")
			m.diskLossVictim.Store(nil)
		} else {
			m.failf("%s did not get its lost predecessor's place within %v", masterName(m.index), replaceTimeout)
		}
	})
}

// removeAndRejoin makes the leader remove a working member, which may be the leader itself. The member's
// process ends for that, and its machine joins again with an empty disk, as a new member. Only one
// at a time, and not while a disk is lost: the others must be a majority.
func (m *master) removeAndRejoin() {
	leader := m.leaderNode()
	if leader == nil || !m.diskLossVictim.CompareAndSwap(nil, m) {
		return
	}
	old, wasLeader := m.serverID(leader), m.isLeader()
	if old == "" {
		m.diskLossVictim.Store(nil)
		return
	}
	m.leaving.Store(true)
	m.wg.Go(func() {
		defer m.leaving.Store(false)
		switch rejection, ok := m.removeMember(old); {
		case !ok:
			m.failf("%s was neither removed nor refused within %v", masterName(m.index), replaceTimeout)
		case rejection != nil:
			m.reached("removal refused")
			m.diskLossVictim.Store(nil)
		case !m.waitUntil(replaceTimeout, func() bool { return m.wasReplaced(old) }):
			m.failf("%s was removed and is no new member within %v", masterName(m.index), replaceTimeout)
		default:
			m.reached("member removed and taken in again")
			if wasLeader {
				m.reached("leader removed and taken in again")
			}
			m.diskLossVictim.Store(nil)
		}
	})
}

// removeMember asks the current leader, repeatedly, until the member with that id is removed or
// the removal is refused. If a leader that was about to remove it is lost, its change may be lost
// or not: a refusal after that is not final.
func (m *master) removeMember(id string) (rejection error, ok bool) {
	requested := false
	ok = m.waitUntil(replaceTimeout, func() bool {
		n := m.leaderNode()
		if n == nil {
			return false
		}
		if current := m.serverID(n); current != id {
			return current != "" // it is a new member already
		}
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		err := n.RemoveMember(ctx, masterName(m.index))
		if !requested && (errors.Is(err, masterfault.ErrWouldLoseQuorum) || errors.Is(err, masterfault.ErrNoSuccessor)) {
			rejection = err
		}
		requested = true
		return err == nil || rejection != nil
	})
	return rejection, ok
}

// replaceTimeout is more than faults last: nothing else may keep a majority from it.
const replaceTimeout = 10 * time.Minute

// serverID returns the master's id as another knows it, "" if it has no vote.
func (m *master) serverID(n *cluster.Node) string {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for _, x := range n.Members(ctx) {
		if x.Name == masterName(m.index) && x.Voter {
			return x.ServerID
		}
	}
	return ""
}

// wasReplaced reports whether the master votes under another id.
func (m *master) wasReplaced(old string) bool {
	n := m.leaderNode()
	if n == nil {
		return false
	}
	id := m.serverID(n)
	return id != "" && id != old
}

// requestJoin asks every master to add a new member, until the leader answers.
func (m *master) requestJoin(ctx context.Context, _ []string, j cluster.Joiner) (cluster.Admission, error) {
	for {
		for _, o := range m.masters {
			n, _ := o.runningNode()
			if n == nil || o == m {
				continue
			}
			a, err := n.AddMember(ctx, j)
			_, notLeader := errors.AsType[*leader.NotLeaderError](err)
			if !notLeader && !errors.Is(err, leader.ErrUncertain) && !errors.Is(err, leader.ErrStopped) {
				return a, err
			}
		}
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return cluster.Admission{}, err
		}
	}
}
