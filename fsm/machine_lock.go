package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// Lock records whether the cluster is locked, which means that its masters accept only TLS.
type Lock struct {
	Locked bool
	// Changes counts the commands that have set the lock. A master that restarts from an older
	// state than it had before uses the count to tell which of two values is newer.
	Changes uint64
}

// Lock returns whether the cluster is locked.
func (m *Machine) Lock() Lock { return m.lock }

// setLock sets whether the cluster accepts only TLS. Even if the value stays the same, it
// increments Lock.Changes and emits LockChanged, so that every master checks its lock again.
func (m *Machine) setLock(c *fsmpb.SetLock) Result {
	m.lock = Lock{Locked: c.GetLocked(), Changes: m.lock.Changes + 1}
	m.emit(Event{Kind: LockChanged})
	return Result{Outcome: Accepted}
}
