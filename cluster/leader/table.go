package leader

import (
	"slices"
	"sync"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// State guards the state machine with a read-write lock. The lock is not reentrant, so a callback
// must not call the Table's methods. A callback must not retain the machine either.
type State struct {
	mu      sync.RWMutex
	machine *fsm.Machine // replaced by a restore
}

// NewState returns a Table that guards m.
func NewState(m *fsm.Machine) *State { return &State{machine: m} }

// View calls read with the read lock held. A panic releases the lock.
func (t *State) View(read func(*fsm.Machine)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	read(t.machine)
}

// Update calls change with the write lock held. A panic releases the lock.
func (t *State) Update(change func(*fsm.Machine)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(t.machine)
}

// UpdateOrStayLocked is like Update, but a panic leaves the lock held. A half-changed machine is then
// never read, even if a request handler recovers from the panic.
func (t *State) UpdateOrStayLocked(change func(*fsm.Machine)) {
	t.mu.Lock()
	change(t.machine)
	t.mu.Unlock()
}

// Replace installs m as the state machine and then calls installed, both under one hold of the write lock.
// A panic releases the lock.
func (t *State) Replace(m *fsm.Machine, installed func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.machine = m
	installed()
}

// Unguarded returns the state machine without locking. It is for the goroutine that applies the log, to
// read state that only log entries change, and for tests in which no other goroutine uses the table.
func (t *State) Unguarded() *fsm.Machine { return t.machine }

// Snapshot returns a point-in-time snapshot of the state machine. It takes the write lock.
func (t *State) Snapshot() *fsm.Snapshot {
	var frozen *fsm.Snapshot
	t.UpdateOrStayLocked(func(m *fsm.Machine) { frozen = m.Snapshot() })
	return frozen
}

// Archive returns the replicated state of the task archive. It takes the read lock.
func (t *State) Archive() fsm.Archive {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.machine.Archive()
}

// FeatureLevel returns the table's feature level. It takes the read lock.
func (t *State) FeatureLevel() uint32 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return uint32(t.machine.FeatureLevel())
}

// Member returns a member's record in the table, nil when there is none. It takes the read lock.
func (t *State) Member(name string) *fsmpb.SetMember {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for r := range t.machine.Members() {
		if r.GetName() == name {
			return r
		}
	}
	return nil
}

// Members returns all members' records. It takes the read lock.
func (t *State) Members() []*fsmpb.SetMember {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(t.machine.Members())
}

// ClusterLock returns whether the cluster requires TLS. It takes the read lock.
func (t *State) ClusterLock() fsm.Lock {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.machine.Lock()
}
