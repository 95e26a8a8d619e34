package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// RebasePoint is the position in another cluster's log at which a state from a backup starts. It
// also holds the parts of that target cluster's own state that survive the restore.
type RebasePoint struct {
	Index, Term uint64
	Now         int64  // wall clock, Unix nanoseconds
	Level       uint16 // the restored state is raised to at least this feature level
	// Lock records whether the cluster that receives the backup accepts only TLS.
	Lock Lock
	// Tokens holds the access tokens of the cluster that receives the backup. It is nil if there
	// are none.
	Tokens *Tokens
	// Members lists the masters of the cluster that receives the backup.
	Members []*fsmpb.SetMember
	// Pushes lists the push workers (workers that the leader dials) of the cluster that receives
	// the backup.
	Pushes     []*Push
	KeepTokens bool   // whether to keep the backup's tokens as well
	Paused     bool   // whether to pause every restored queue and schedule
	RestoreID  string // identifies this restore, so that a retry of it can be recognized
	Origin     string // the id of the cluster that the backup is from
}

// RebasePoint returns the parts of this state that survive when a backup replaces it.
func (m *Machine) RebasePoint() RebasePoint {
	return RebasePoint{Level: m.level, Lock: m.lock, Tokens: m.allTokens, Members: m.members.Values(), Pushes: m.sessions.pushAddresses.Values()}
}

// RestoreID identifies the restore that created this state from a backup, so that a retry of that
// restore can be recognized. It is empty if there was no restore.
func (m *Machine) RestoreID() string { return m.restoreID }

const (
	// minFenceStep is the minimum amount by which a restore advances the fencing tokens.
	minFenceStep = 1 << 32
	// Before feature level 3, a restore built the next fencing token from two parts. The low
	// legacyFenceCounterBits bits were zero. The bits above them held the time since fenceOrigin,
	// in units of legacyFenceInterval. Such tokens exceed maxExactFence.
	legacyFenceCounterBits = 40
	legacyFenceInterval    = 5 * Minute
	// maxExactFence is the largest integer that JavaScript and many JSON parsers represent exactly.
	maxExactFence = 1<<53 - 1
	// fenceOrigin is 2025-01-01 00:00 UTC.
	fenceOrigin = 1735689600 * Second
	// rebaseIDStep separates the numbers issued after a restore from the older ones. The numbers of
	// access tokens continue at the next multiple of rebaseIDStep. Below feature.RestoreIdentity,
	// the same holds for the IDs of tasks, sessions, batches and bulk operations (sweeps).
	rebaseIDStep = 1_000_000_000
)

// Rebase turns a state that was read from a backup into the initial state of a new cluster.
//
// It is unknown which IDs and fencing tokens the old cluster issued after the backup, and none of
// them may be valid here. The counters therefore continue far above the old ones. Every attempt is
// invalidated, and its task returns to its position in the queue. The old sessions and members are
// removed. So are the old access tokens, unless point.KeepTokens is set.
//
// Every master calls Rebase at the same log entry. The result depends only on the backup and on
// point, so it is the same on all masters (C1).
func (m *Machine) Rebase(point RebasePoint) {
	backupIndex := m.index
	m.index = point.Index
	m.term = point.Term
	m.lock = point.Lock
	m.restoreID = point.RestoreID
	m.raiseLevel(max(m.level, point.Level))
	if m.atLevel(feature.RestoreIdentity) {
		m.advanceIDsAndRecordRestore(point)
	} else {
		m.lastFence = rebasedFence(m.lastFence, point.Now)
		for _, last := range []*uint64{&m.lastTaskID, &m.sessions.lastID, &m.batches.lastID, &m.sweeps.lastID} {
			*last = (*last/rebaseIDStep + 1) * rebaseIDStep
		}
	}
	m.rebaseArchive(point.Origin, backupIndex)
	m.rebaseTokens(point.Tokens, point.KeepTokens)
	m.workBudget = MaxTransitions
	m.members = ordered.NewMap[string, *fsmpb.SetMember]()
	for _, member := range point.Members {
		m.members.Set(member.GetName(), member)
	}
	for _, s := range m.sessions.all() {
		m.sessions.edit(s).App = "" // the order of closing must not make a schedule dormant
		m.markSessionClosed(s, CauseClosed)
		m.requeueTasksOfClosedSession(s, s.taskIDByFence.Len())
	}
	for _, name := range m.schedules.records.Keys() {
		m.updateDormancy(name, nil)
	}
	for _, t := range m.tasksWithLostAttempts() {
		m.invalidateLostAttempt(m.queueStates[t.Queue], t)
	}
	if m.atLevel(feature.RestoreIdentity) {
		m.rebasePushes(point)
	}
	m.propagateToRelatedTasks()
	if point.Paused {
		m.pauseAll()
	}
	m.events = nil
}

// rebasedFence returns a fencing token above any that the old cluster can have issued. last is the
// backup's latest token.
//
// The result is at least the number of microseconds since fenceOrigin. That is high enough, because
// no cluster starts a million attempts per second on average. It stays within maxExactFence for 285
// years. If last already exceeds maxExactFence, the result has the older format that
// legacyFenceCounterBits describes.
func rebasedFence(last uint64, now int64) uint64 {
	since := uint64(max(now-fenceOrigin, 0))
	if last > maxExactFence {
		return max(last>>legacyFenceCounterBits+1, since/uint64(legacyFenceInterval)) << legacyFenceCounterBits
	}
	return max(last+minFenceStep, since/1000)
}

// rebaseTokens installs the access tokens of the cluster that a backup is restored into. Unless
// keepBackupTokens is set, it drops the backup's tokens, because some of them may have been revoked
// after the backup. The backup's tasks still contain its token numbers, so those numbers are not
// given to other tokens.
func (m *Machine) rebaseTokens(targetTokens *Tokens, keepBackupTokens bool) {
	if m.lastAccessTokenNumber == 0 && (targetTokens == nil || targetTokens.Len()+len(targetTokens.Issuers()) == 0) {
		return
	}
	m.lastAccessTokenNumber = (m.lastAccessTokenNumber/rebaseIDStep + 1) * rebaseIDStep
	draft := new(Tokens).Clone()
	if keepBackupTokens {
		draft = m.allTokens.Clone()
	}
	if targetTokens != nil {
		for _, issuer := range targetTokens.Issuers() {
			m.mergeIssuerIntoBackupTokens(draft, issuer)
		}
		for t := range targetTokens.All() {
			if other := draft.BoundTo(t.Binding); other != nil {
				draft.Remove(other.Name)
			}
			for _, s := range t.Secrets {
				if other := cmp.Or(draft.WithID(s.ID), draft.WithSum(s.Sum)); other != nil {
					draft.Remove(other.Name)
				}
			}
			m.lastAccessTokenNumber++
			next := *t
			next.Number = m.lastAccessTokenNumber
			draft.Put(&next)
		}
	}
	owners := m.schedules.ownerTokens()
	for t := range m.allTokens.All() {
		// If the restore drops an access token, pause those of its schedules that it was no longer
		// allowed to run. Without the token's record, they would start firing again.
		if m.atLevel(feature.RestoredRoles) && owners[t.Number] && draft.Numbered(t.Number) == nil {
			m.pauseSchedulesOf(t, false)
		}
	}
	m.replaceTokens(draft)
}

// tasksWithLostAttempts returns, sorted by id, the tasks whose attempt was lost with its session
// but can still be completed by its worker. It reads no other task, because most of a backlog is on
// disk.
func (m *Machine) tasksWithLostAttempts() []*Task {
	var out []*Task
	for _, lost := range m.sessions.lostAttemptsByWorker { // order-free: the tasks are sorted by ID after the loop
		for _, id := range lost.All() {
			t, _ := m.tasks.Get(id)
			out = append(out, t)
		}
	}
	slices.SortFunc(out, func(a, b *Task) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// NeverUsed reports whether the state has never stored a task, batch or fencing token, and has no
// queue or schedule. Only then may a backup replace it.
func (m *Machine) NeverUsed() bool {
	return m.lastTaskID == 0 && m.lastFence == 0 && m.batches.lastID == 0 && m.queues.Len() == 0 && m.schedules.records.Len() == 0
}

// LastFence returns the most recently issued fencing token.
func (m *Machine) LastFence() uint64 { return m.lastFence }
