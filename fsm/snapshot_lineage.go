package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Clients outlive a cluster. They present its IDs, fencing tokens and event cursors to the cluster
// that is restored from its backup, and retry their requests there. The restored cluster must not
// mistake these for its own.
//
// The same backup may be restored more than once, so its contents cannot distinguish two restored
// clusters. From feature.RestoreIdentity on, the time and the random ID of the restore distinguish
// them.

const (
	// numRestoreMarks is the number of distinct values of RestoreMark. An event cursor stores the
	// mark multiplied by a million, so that product must fit into 32 bits.
	numRestoreMarks = 4000
	// maxRandomIDJump bounds the random amount that a restore adds to the ID counters. A restore
	// normally derives their new values from the clock, and uses a random amount only if the clock
	// is wrong.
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

// wasRecentlyRestored reports whether the last restore happened less than KeepClient ago. No
// client's deduplication record can have expired since then. A client without a record is therefore
// newer than the backup, and none of its requests has been applied to this state.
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
	// A fencing token above maxExactFence comes from a restore below feature level 3, which derived
	// tokens from the clock in another way. An older Taskraft version may already have restored
	// this backup with that method. Skip the tokens that such a cluster would have issued.
	if m.lastFence > maxExactFence {
		m.lastFence = rebasedFence(m.lastFence, point.Now)
	}
	for _, last := range []*uint64{&m.lastTaskID, &m.lastFence, &m.sessions.lastID, &m.batches.lastID, &m.sweeps.lastID} {
		*last = advanceCounter(*last, microsSinceOrigin(backupTime), microsSinceOrigin(point.Now), random)
	}
	r.SkippedTo = m.lastTaskID
	m.restoreHistory = append(slices.Clip(m.restoreHistory), r)
	// Restart each client's idle timeout, so that the time between the backup and the restore does
	// not count.
	for _, cl := range m.clients.Values() {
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
		// Advance the counter by at least the time since the backup, because it may already have
		// been ahead of the clock.
		return max(now, last+now-backupTime)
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
