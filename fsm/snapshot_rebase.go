package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// RebasePoint is the position in the log of another cluster at which a copied table starts, with
// what that cluster keeps of its own.
type RebasePoint struct {
	Index, Term uint64
	Now         int64              // wall clock, Unix nanoseconds
	Level       uint16             // the copy is raised to this feature level, if it is below
	Lock        Lock               // of the cluster that the table is for
	Tokens      *Tokens            // the same; nil: it has none
	Members     []*fsmpb.SetMember // the same
	Pushes      []*Push            // the same
	KeepTokens  bool               // the copy's tokens are taken as well
	Paused      bool               // every queue and schedule of the copy is paused
	RestoreID   string             // see Machine.RestoreID
	Origin      string             // the id of the cluster that the copy is from
}

// RebasePoint returns what this table's cluster keeps when a copy replaces the table.
func (m *Machine) RebasePoint() RebasePoint {
	return RebasePoint{Level: m.level, Lock: m.lock, Tokens: m.allTokens, Members: m.members.Values(), Pushes: m.sessions.pushes.Values()}
}

// RestoreID identifies the restore that made this table from a backup, so that a retry of that
// restore is recognized. It is empty if there was none.
func (m *Machine) RestoreID() string { return m.restoreID }

const (
	// minFenceStep is the least by which a restore raises the fences.
	minFenceStep = 1 << 32
	// Before level 3, a restore put the number of fenceEpochs since fenceOrigin above the low
	// fenceEpochBits. Those fences are above maxExactFence.
	fenceEpochBits = 40
	fenceEpoch     = 5 * Minute
	// maxExactFence is the largest integer that JavaScript, and much that reads JSON, holds exactly.
	maxExactFence = 1<<53 - 1
	// fenceOrigin is 2025-01-01 00:00 UTC.
	fenceOrigin = 1735689600 * Second
	// rebaseIDStep: token numbers, and before feature.RestoreIdentity all ids, continue at its next multiple.
	rebaseIDStep = 1_000_000_000
)

// Rebase makes a restored table the first one of a new cluster. It is unknown what the old cluster
// did after the copy was taken, so none of its numbers may be valid here: fences and ids
// continue far above, every attempt is void and its task back in its
// place in the queue, and its sessions, members and tokens are removed. Every master does
// this at the same log entry, so the result depends on nothing but the copy and f (C1).
func (m *Machine) Rebase(point RebasePoint) {
	backupIndex := m.index
	m.index, m.term, m.lock, m.restoreID = point.Index, point.Term, point.Lock, point.RestoreID
	m.raiseLevel(max(m.level, point.Level))
	if m.atLevel(feature.RestoreIdentity) {
		m.extendLineage(point)
	} else {
		m.lastFence = rebasedFence(m.lastFence, point.Now)
		for _, last := range []*uint64{&m.lastTask, &m.sessions.lastID, &m.batches.lastID, &m.sweeps.lastID} {
			*last = (*last/rebaseIDStep + 1) * rebaseIDStep
		}
	}
	m.rebaseArchive(point.Origin, backupIndex)
	m.rebaseTokens(point.Tokens, point.KeepTokens)
	m.budget = MaxTransitions
	m.members = ordered.NewMap[string, *fsmpb.SetMember]()
	for _, member := range point.Members {
		m.members.Set(member.GetName(), member)
	}
	for _, s := range m.sessions.all() {
		m.markSessionClosed(s, CauseClosed)
		m.returnHeldTasks(s, s.held.Len())
	}
	for _, t := range m.redeemableTasks() {
		m.voidRedeemable(m.queueStates[t.Queue], t)
	}
	if m.atLevel(feature.RestoreIdentity) {
		m.rebasePushes(point)
	}
	m.propagateChanges()
	if point.Paused {
		m.pauseAll()
	}
	m.events = nil
}

// rebasedFence returns a fence above all that the old cluster can have given out: the microseconds
// since fenceOrigin, because no cluster starts a million attempts a second on average. That stays
// within maxExactFence for 285 years. A table that is already above it continues by epochs.
func rebasedFence(last uint64, now int64) uint64 {
	since := uint64(max(now-fenceOrigin, 0))
	if last > maxExactFence {
		return max(last>>fenceEpochBits+1, since/uint64(fenceEpoch)) << fenceEpochBits
	}
	return max(last+minFenceStep, since/1000)
}

// pauseAll pauses every queue with its retention, and every schedule.
func (m *Machine) pauseAll() {
	for _, name := range m.queues.Keys() {
		if !m.queueStates[name].rec.deleting {
			m.setQueue(&fsmpb.SetQueue{Queue: name, Paused: new(true)})
			m.pauseRetention(m.queueStates[name])
		}
	}
	for _, name := range m.schedules.records.Keys() {
		m.pauseSchedule(&fsmpb.PauseSchedule{Schedule: name, Paused: true})
	}
}

// rebaseTokens makes the tokens of the cluster that the table is for those of the table. Those of
// the copy are dropped, since some of them may have been removed later, unless they are to be kept.
// Numbers of the copy stand in its tasks and mean nobody else.
func (m *Machine) rebaseTokens(own *Tokens, keep bool) {
	if m.lastToken == 0 && (own == nil || own.Len()+len(own.Issuers()) == 0) {
		return
	}
	m.lastToken = (m.lastToken/rebaseIDStep + 1) * rebaseIDStep
	draft := new(Tokens).Clone()
	if keep {
		draft = m.allTokens.Clone()
	}
	if own != nil {
		for _, issuer := range own.Issuers() {
			m.rebaseIssuer(draft, issuer)
		}
		for t := range own.All() {
			if other := draft.BoundTo(t.Binding); other != nil {
				draft.Remove(other.Name)
			}
			for _, s := range t.Secrets {
				if other := cmp.Or(draft.WithID(s.ID), draft.WithSum(s.Sum)); other != nil {
					draft.Remove(other.Name)
				}
			}
			m.lastToken++
			next := *t
			next.Number = m.lastToken
			draft.Put(&next)
		}
	}
	owners := m.schedules.owners()
	for t := range m.allTokens.All() {
		if m.atLevel(feature.RestoredRoles) && owners[t.Number] && draft.Numbered(t.Number) == nil { // as in dropTokens
			m.pauseSchedulesOf(t, false)
		}
	}
	m.replaceTokens(draft)
}

// redeemableTasks returns the tasks whose lost attempt could still be completed, by id. It reads no
// other task: most of a backlog is on disk.
func (m *Machine) redeemableTasks() []*Task {
	var out []*Task
	for _, lost := range m.sessions.lostFences { // order-free: sorted below
		for _, id := range lost.All() {
			t, _ := m.tasks.Get(id)
			out = append(out, t)
		}
	}
	slices.SortFunc(out, func(a, b *Task) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// NeverUsed reports whether the table has never stored anything. Only then may another one replace
// it.
func (m *Machine) NeverUsed() bool {
	return m.lastTask == 0 && m.lastFence == 0 && m.batches.lastID == 0 && m.queues.Len() == 0 && m.schedules.records.Len() == 0
}

// LastFence returns the newest fence.
func (m *Machine) LastFence() uint64 { return m.lastFence }
