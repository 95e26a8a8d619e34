package leader

import (
	"slices"
	"sync"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// State guards the state machine with a read-write lock. The lock is not reentrant, so a callback
// must not call the State's methods. A callback must not retain the machine either.
type State struct {
	mu      sync.RWMutex
	machine *fsm.Machine // replaced by a restore
}

// NewState returns a State that guards m.
func NewState(m *fsm.Machine) *State { return &State{machine: m} }

// View calls read with the read lock held. A panic releases the lock.
func (s *State) View(read func(*fsm.Machine)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	read(s.machine)
}

// Update calls change with the write lock held. A panic releases the lock.
func (s *State) Update(change func(*fsm.Machine)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s.machine)
}

// UpdateOrStayLocked is like Update, but a panic leaves the lock held. A half-changed machine is then
// never read, even if a request handler recovers from the panic.
func (s *State) UpdateOrStayLocked(change func(*fsm.Machine)) {
	s.mu.Lock()
	change(s.machine)
	s.mu.Unlock()
}

// Replace installs m as the state machine, and calls installed before it releases the write lock. A
// panic releases the lock.
func (s *State) Replace(m *fsm.Machine, installed func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.machine = m
	installed()
}

// Unguarded returns the state machine without locking. The goroutine that applies the log may use
// it to read data that only log entries change. Tests may use it if no other goroutine accesses the
// state.
func (s *State) Unguarded() *fsm.Machine { return s.machine }

// Snapshot returns a point-in-time snapshot of the state machine. It takes the write lock.
func (s *State) Snapshot() *fsm.Snapshot {
	var snapshot *fsm.Snapshot
	s.UpdateOrStayLocked(func(m *fsm.Machine) { snapshot = m.Snapshot() })
	return snapshot
}

// Archive returns the replicated state of the task archive. It takes the read lock.
func (s *State) Archive() fsm.Archive {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.machine.Archive()
}

// FeatureLevel returns the cluster's feature level. It takes the read lock.
func (s *State) FeatureLevel() uint32 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return uint32(s.machine.FeatureLevel())
}

// Member returns the record of the named member, or nil if there is none. It takes the read lock.
func (s *State) Member(name string) *fsmpb.SetMember {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for r := range s.machine.Members() {
		if r.GetName() == name {
			return r
		}
	}
	return nil
}

// Members returns all members' records. It takes the read lock.
func (s *State) Members() []*fsmpb.SetMember {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(s.machine.Members())
}

// ClusterLock returns whether the cluster requires TLS. It takes the read lock.
func (s *State) ClusterLock() fsm.Lock {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.machine.Lock()
}
