package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Clients outlive a cluster, and bring its ids, fences, cursors and calls to the cluster that is restored
// from its backup. That backup may have been restored before, so nothing in it can tell the two apart.
// From feature.RestoreIdentity on, the time and the random id of the restore do.

const (
	// restoreMarks is how many marks there are. A million times as many must fit into 32 bits.
	restoreMarks = 4000
	// blindSpread bounds the random step of a restore whose clock is of no use.
	blindSpread = 1 << 42
)

// lineage is the restores that led to a table, oldest first. Frozen.
type lineage []*fsmpb.RestoreRecord

// latest is nil if there is none.
func (l lineage) latest() *fsmpb.RestoreRecord {
	if len(l) == 0 {
		return nil
	}
	return l[len(l)-1]
}

func (l lineage) addTo(h base.Hash) base.Hash {
	for _, r := range l {
		h = h.Pair(r.LastTask, r.SkippedTo).Pair(uint64(r.At), uint64(r.Mark))
	}
	return h
}

// restores loads a snapshot's lineage, and reports whether it is consistent.
func (l *loader) restores(all lineage) bool {
	last := uint64(0)
	for _, r := range all {
		if r.LastTask < last || r.SkippedTo < r.LastTask || r.Mark == 0 || r.Mark > restoreMarks || !l.m.atLevel(feature.RestoreIdentity) {
			return false
		}
		last = r.SkippedTo
	}
	l.m.restores = all
	return last <= l.m.lastTask
}

// RestoreMark returns a random number from 1 to 4,000 that differs from that of the table which was backed
// up. It is 0 if there was no restore from feature.RestoreIdentity on.
func (m *Machine) RestoreMark() uint32 { return m.restores.latest().GetMark() }

// SkippedByRestore reports whether a restore has skipped a task id. If there was such a task, it was lost
// with its cluster, and must not be reported as finished.
func (m *Machine) SkippedByRestore(id uint64) bool {
	return slices.ContainsFunc(m.restores, func(r *fsmpb.RestoreRecord) bool { return r.LastTask < id && id <= r.SkippedTo })
}

// issued reports whether this table has ever had a task with the id.
func (m *Machine) issued(id uint64) bool {
	return id > 0 && id <= m.lastTask && !m.SkippedByRestore(id)
}

// recentlyRestored reports whether a restore is so recent that no client has been forgotten since. An
// unknown client is then newer than the backup, and none of its calls is in this table.
func (m *Machine) recentlyRestored() bool {
	r := m.restores.latest()
	return r != nil && m.now < base.AddTime(r.At, KeepClient)
}

// beginLineage moves all counters past the numbers of the lost cluster and of earlier restores, and records
// the restore.
func (m *Machine) beginLineage(f RebasePoint) {
	taken, random := max(m.now, m.restores.latest().GetAt()), uint64(base.Hash(0).Text(f.RestoreID))
	r := &fsmpb.RestoreRecord{
		At: max(m.now, f.Now), LastTask: m.lastTask,
		Mark: (m.RestoreMark()+uint32(random%(restoreMarks-1)))%restoreMarks + 1,
	}
	if m.lastFence > largestExactFence { // an older version may have restored this backup, too
		m.lastFence = rebasedFence(m.lastFence, f.Now)
	}
	for _, last := range []*uint64{&m.lastTask, &m.lastFence, &m.sessions.lastID, &m.batches.lastID, &m.sweeps.lastID} {
		*last = continuedAt(*last, microseconds(taken), microseconds(f.Now), random)
	}
	r.SkippedTo = m.lastTask
	m.restores = append(slices.Clip(m.restores), r)
	for _, cl := range m.clients.Values() { // the outage is not their idle time
		m.touchClient(cl, r.At)
	}
}

// microseconds converts Unix nanoseconds to microseconds since fenceOrigin, which never exceed largestExactFence.
func microseconds(at int64) uint64 { return uint64(max(at-fenceOrigin, 0)) / 1000 }

// continuedAt returns where a counter continues that was at last when the backup was taken. No counter rises
// by a million a second on average, so the clock is past every number that was issued from this backup on.
func continuedAt(last, taken, now, random uint64) uint64 {
	switch {
	case now > taken:
		return max(now, last+now-taken) // a counter that was ahead of the clock keeps its lead
	case now > last+fenceStep: // one of the two clusters has a wrong clock
		return now
	}
	return last + fenceStep + random%blindSpread
}

// rebasePushes drops the push workers whose tokens are gone, so that they can register with new ones. It keeps
// those that registered with this cluster before the restore, because nothing tells them to do so again.
func (m *Machine) rebasePushes(f RebasePoint) {
	for _, p := range m.sessions.pushes.Values() {
		if p.Token != 0 && m.allTokens.Numbered(p.Token) == nil {
			m.dropPushesOf(p.Token)
		}
	}
	for _, p := range f.Pushes {
		own := Push{Addr: p.Addr, Fixed: p.Fixed, AddedAt: p.AddedAt}
		if p.Token != 0 {
			t := f.Tokens.Numbered(p.Token)
			if t == nil {
				continue
			}
			own.Token = m.allTokens.Named(t.Name).Number
		}
		if old, listed := m.sessions.pushes.Get(p.Addr); listed && !old.Fixed || !listed && m.sessions.pushes.Len() < MaxPushes {
			m.sessions.pushes.Set(p.Addr, &own)
		}
	}
}
