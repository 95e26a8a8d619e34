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

// killForDamage kills the master's process. It returns the intact copy of its disk, and a new
// directory in which the caller can prepare a damaged one. ok is false if no process is running.
func (m *master) killForDamage() (intact diskCopy, damagedDir string, ok bool) {
	intact, ok = m.terminate(false)
	if !ok {
		return diskCopy{}, "", false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return intact, m.nextDataDir(), true
}

// corruptLog flips a bit in the master's log, and restarts the master with automatic rejoining
// disabled, so any number of masters can have this fault at the same time. The master must refuse
// to start, and then gets its intact disk back.
func (m *master) corruptLog(rng *rand.Rand) {
	if m.hasBitRot.Load() { // a second flip could undo the first
		return
	}
	intact, damagedDir, ok := m.killForDamage()
	if !ok {
		return
	}
	nextDisk := intact
	if intact.intactDir == "" { // otherwise the disk is already damaged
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

// loseDisk replaces the master's disk with an empty one. It affects one master at a time, because
// data that two of three masters lose is lost permanently. A process with an empty disk must not
// take part in the cluster, because it would vote in place of a member that knew more. The process
// either refuses to start and gets its old disk back, or is told to join as a new member.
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

// removeAndRejoin makes the leader remove a healthy member, which may be the leader itself. The
// member's process then exits, and its machine joins again as a new member with an empty disk. It
// affects one master at a time, and none while a disk is lost, because the others must form a
// quorum.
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

// removeMember asks the current leader repeatedly to remove the member with the given id, until
// that is done or rejected. Only a rejection of the first request is final, because a failed
// leader's earlier change may or may not have been committed.
func (m *master) removeMember(id string) (rejection error, ok bool) {
	requested := false
	ok = m.waitUntil(replaceTimeout, func() bool {
		n := m.leaderNode()
		if n == nil {
			return false
		}
		if current := m.serverID(n); current != id {
			return current != "" // it has already rejoined as a new member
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

// replaceTimeout is longer than the phase with faults, and only faults may prevent a quorum from
// replacing a member.
const replaceTimeout = 10 * time.Minute

// serverID returns the master's server id according to the node n, or "" if the master is not a
// voter.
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

// wasReplaced reports whether the master is a voter with an id other than old.
func (m *master) wasReplaced(old string) bool {
	n := m.leaderNode()
	if n == nil {
		return false
	}
	id := m.serverID(n)
	return id != "" && id != old
}

// requestJoin asks each of the other masters to add a new member, until the leader responds.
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
