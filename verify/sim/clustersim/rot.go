package clustersim

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
)

// injectBitRot flips a bit in the log or in the snapshots. No operator helps, so the master must
// repair the corruption or rejoin. The bit flips while the process runs, and the process may be
// killed before it notices. It affects one master at a time, because a corrupt log is equivalent to
// a lost disk.
func (m *master) injectBitRot(rng *rand.Rand) {
	n, _ := m.runningNode()
	if n == nil || n.ClusterID() == "" || m.leaderNode() == nil || !m.diskLossVictim.CompareAndSwap(nil, m) {
		return
	}
	m.mu.Lock()
	dir := m.current.disk.dir
	m.mu.Unlock()
	damage := flipInLog
	if rng.IntN(2) == 0 {
		damage = flipInSnapshot
	}
	done, err := damage(dir, rng)
	if err != nil {
		m.failf("flip a bit: %v", err)
	}
	if !done {
		m.diskLossVictim.Store(nil)
		return
	}
	m.hasBitRot.Store(true)
	old, scrubs := m.serverID(n), n.Status().Counters["scrubs"]
	if rng.IntN(2) == 0 {
		m.kill(false, m.randomDuration(rng, time.Second))
	}
	m.wg.Go(func() {
		if !m.waitUntil(replaceTimeout, func() bool { return m.hasHealed(n, scrubs) }) {
			m.failf("%s has not healed within %v", masterName(m.index), replaceTimeout)
		}
		if m.wasReplaced(old) {
			m.reached("damaged master rejoined by itself")
		}
		m.hasBitRot.Store(false)
		m.diskLossVictim.Store(nil)
	})
}

// hasHealed reports whether the master is a voter without a corruption alarm, and has completed a
// full scrub since oldNode had finished the given number of scrubs.
func (m *master) hasHealed(oldNode *cluster.Node, scrubs uint64) bool {
	n, _ := m.runningNode()
	if n == nil {
		return false
	}
	scrubs++
	// The old node must finish two more scrubs, because one may already have been in progress. A
	// new node counts from 0, and needs only one.
	if n != oldNode {
		scrubs = 0
	}
	s, leader := n.Status(), m.leaderNode()
	if s.Counters["scrubs"] <= scrubs || slices.Contains(s.Alarms, cluster.AlarmDataDamaged) || leader == nil {
		return false
	}
	id := m.serverID(leader)
	return id != "" && id == m.serverID(n)
}

// flipInLog flips a bit in the oldest log segment, before its last three frames, because corruption
// of the very last frame looks like a torn write. It reports whether the segment was long enough.
func flipInLog(dir string, rng *rand.Rand) (bool, error) {
	files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	if err != nil || len(files) == 0 {
		return false, err
	}
	b, err := os.ReadFile(files[0])
	if err != nil {
		return false, err
	}
	// These are the sizes of a WAL segment's header and of a frame's header, and the offset of the
	// salt in the segment's header (see package wal).
	const segmentHead, frameHead, saltAt = 64, 16, 56
	var frames []int
	for at := segmentHead; at+frameHead <= len(b) && binary.LittleEndian.Uint32(b[at+8:]) == binary.LittleEndian.Uint32(b[saltAt:])^uint32(at/8); {
		frames = append(frames, at)
		at += (frameHead + int(binary.LittleEndian.Uint32(b[at:])) + 7) / 8 * 8
	}
	if len(frames) < 4 {
		return false, nil
	}
	return true, flipBefore(files[0], b, frames[len(frames)-3], rng)
}

// flipInSnapshot flips a bit of the state in every snapshot.
func flipInSnapshot(dir string, rng *rand.Rand) (done bool, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "snapshots", "*[0-9]", "state.bin"))
	for _, path := range files {
		b, readErr := os.ReadFile(path)
		if err = errors.Join(err, readErr); len(b) > 0 {
			done, err = true, errors.Join(err, flipBefore(path, b, len(b), rng))
		}
	}
	return done, err
}

// flipBefore flips a random bit before the offset end, in a file whose content is b.
func flipBefore(path string, b []byte, end int, rng *rand.Rand) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	at := rng.IntN(end)
	_, err = f.WriteAt([]byte{b[at] ^ 1<<rng.IntN(8)}, int64(at))
	return errors.Join(err, f.Close())
}
