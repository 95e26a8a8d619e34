package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Clients outlive a cluster, and bring its ids, fencing tokens, cursors and calls to the cluster
// that is restored from its backup. The same backup may have been restored before, so its contents
// cannot distinguish two restored clusters. From feature.RestoreIdentity on, the time and the
// random id of the restore distinguish them.

const (
	// numRestoreMarks is the number of distinct values of RestoreMark. An event cursor stores the
	// mark multiplied by a million, so that product must fit into 32 bits.
	numRestoreMarks = 4000
	// maxRandomIDJump bounds the random amount by which a restore advances the counters if its clock
	// is unusable.
	maxRandomIDJump = 1 << 42
)

// restoreLineage lists the restores that led to a state, oldest first. It is immutable.
type restoreLineage []*fsmpb.RestoreRecord

// latest returns the last restore, or nil if there was none.
func (l restoreLineage) latest() *fsmpb.RestoreRecord {
	if len(l) == 0 {
		return nil
	}
	return l[len(l)-1]
}

func (l restoreLineage) addTo(h base.Hash) base.Hash {
	for _, r := range l {
		h = h.Pair(r.LastTask, r.SkippedTo).Pair(uint64(r.At), uint64(r.Mark))
	}
	return h
}

// loadLineage loads a snapshot's list of restores, and reports whether it is consistent.
func (l *snapshotLoader) loadLineage(all restoreLineage) bool {
	last := uint64(0)
	for _, r := range all {
		if r.LastTask < last || r.SkippedTo < r.LastTask || r.Mark == 0 || r.Mark > numRestoreMarks || !l.m.atLevel(feature.RestoreIdentity) {
			return false
		}
		last = r.SkippedTo
	}
	l.m.restoreHistory = all
	return last <= l.m.lastTaskID
}

// RestoreMark returns a number that distinguishes this restored cluster from the cluster that was
// backed up, for use in event cursors. It is a random number from 1 to 4,000, and differs from that
// cluster's own RestoreMark. It is 0 if there was no restore at feature.RestoreIdentity or later.
func (m *Machine) RestoreMark() uint32 { return m.restoreHistory.latest().GetMark() }

// SkippedByRestore reports whether a restore has skipped a task id. If a task had that id, it was
// lost with the old cluster, and must not be reported as finished.
func (m *Machine) SkippedByRestore(id uint64) bool {
	return slices.ContainsFunc(m.restoreHistory, func(r *fsmpb.RestoreRecord) bool { return r.LastTask < id && id <= r.SkippedTo })
}

// wasIssued reports whether this state machine has ever had a task with the id.
func (m *Machine) wasIssued(id uint64) bool {
	return id > 0 && id <= m.lastTaskID && !m.SkippedByRestore(id)
}

// wasRecentlyRestored reports whether the last restore is so recent that no client record has
// expired since. An unknown client is then newer than the backup, so none of its calls has been
// applied to this state.
func (m *Machine) wasRecentlyRestored() bool {
	r := m.restoreHistory.latest()
	return r != nil && m.now < base.AddTime(r.At, KeepClient)
}

// advanceIDsAndRecordRestore advances all id counters past the numbers that the lost cluster, or an earlier
// restore of the same backup, may have issued. It then appends this restore to m.restores.
func (m *Machine) advanceIDsAndRecordRestore(point RebasePoint) {
	backupTime, random := max(m.now, m.restoreHistory.latest().GetAt()), uint64(base.Hash(0).Text(point.RestoreID))
	r := &fsmpb.RestoreRecord{
		At: max(m.now, point.Now), LastTask: m.lastTaskID,
		Mark: (m.RestoreMark()+uint32(random%(numRestoreMarks-1)))%numRestoreMarks + 1,
	}
	// Such large fencing tokens come from a restore below feature level 3. An older version may
	// have restored this backup in the same way, so skip the tokens that it would have issued too.
	if m.lastFence > maxExactFence {
		m.lastFence = rebasedFence(m.lastFence, point.Now)
	}
	for _, last := range []*uint64{&m.lastTaskID, &m.lastFence, &m.sessions.lastID, &m.batches.lastID, &m.sweeps.lastID} {
		*last = advanceCounter(*last, microsSinceOrigin(backupTime), microsSinceOrigin(point.Now), random)
	}
	r.SkippedTo = m.lastTaskID
	m.restoreHistory = append(slices.Clip(m.restoreHistory), r)
	for _, cl := range m.clients.Values() { // the outage does not count as a client's idle time
		m.touchClient(cl, r.At)
	}
}

// microsSinceOrigin converts Unix nanoseconds to microseconds since fenceOrigin. The result never
// exceeds maxExactFence.
func microsSinceOrigin(at int64) uint64 { return uint64(max(at-fenceOrigin, 0)) / 1000 }

// advanceCounter returns the value at which an id counter continues after a restore. last is its
// value in the backup. backupTime and now are microseconds since fenceOrigin.
//
// The counter must pass every id that was issued after the backup. No counter rises by a million
// per second on average, so a counter that continues at the clock's value is ahead of all those
// ids.
func advanceCounter(last, backupTime, now, random uint64) uint64 {
	switch {
	case now > backupTime:
		return max(now, last+now-backupTime) // a counter that was ahead of the clock keeps its lead
	// The restore seems to precede the backup, so the clock of this cluster or of the backed-up
	// cluster is wrong.
	case now > last+minFenceStep:
		return now
	}
	return last + minFenceStep + random%maxRandomIDJump
}

// rebasePushes updates the list of push workers (workers that the leader dials) after a restore. It
// removes those from the backup whose tokens no longer exist, so that they can register with new
// tokens. It adds those that had registered with this cluster before the restore, because nothing
// would prompt them to register again.
func (m *Machine) rebasePushes(point RebasePoint) {
	for _, p := range m.sessions.pushAddresses.Values() {
		if p.Token != 0 && m.allTokens.Numbered(p.Token) == nil {
			m.removePushAddressesOfToken(p.Token)
		}
	}
	for _, p := range point.Pushes {
		own := Push{Addr: p.Addr, Fixed: p.Fixed, AddedAt: p.AddedAt}
		if p.Token != 0 {
			t := point.Tokens.Numbered(p.Token)
			if t == nil {
				continue
			}
			own.Token = m.allTokens.Named(t.Name).Number
		}
		if old, listed := m.sessions.pushAddresses.Get(p.Addr); (listed && !old.Fixed) || (!listed && m.sessions.pushAddresses.Len() < MaxPushes) {
			m.sessions.pushAddresses.Set(p.Addr, &own)
		}
	}
}
