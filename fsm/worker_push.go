package fsm

import (
	"iter"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Push is an address at which a push worker accepts connections from the leader. It is immutable.
type Push struct {
	Addr string
	// Worker is the name of the worker that last opened a session through Addr. It is empty if none
	// has.
	Worker  string
	Fixed   bool // added by an operator, so only an operator can remove it
	AddedAt int64
	// Token is the number of the token with which a worker added the address, and whose permissions
	// apply to it. It is 0 if there is none.
	Token uint64
}

// setPushAddress adds or removes an address at which the leader dials a worker. If an operator has
// added the address, only an operator can remove it (Push.Fixed). That remains so if the worker
// registers the same address itself, or closes its session.
func (m *Machine) setPushAddress(c *fsmpb.SetPush) Result {
	old, ok := m.sessions.pushAddresses.Get(c.GetAddr())
	switch {
	case c.GetRemove() && !ok:
		return Result{Outcome: NoWorker}
	case c.GetRemove():
		m.removePushAddress(old.Addr)
		return Result{Outcome: Accepted}
	case ok && (old.Fixed || !c.GetFixed()):
		return Result{Outcome: Duplicate}
	case !ok && m.sessions.pushAddresses.Len() >= MaxPushes:
		return Result{Outcome: PushesFull}
	}
	p := Push{Addr: c.GetAddr(), Fixed: c.GetFixed(), AddedAt: m.now}
	if !p.Fixed {
		p.Token = m.callerToken()
	}
	if ok {
		p.Worker = old.Worker
		p.AddedAt = old.AddedAt
		p.Token = old.Token
	}
	m.sessions.pushAddresses.Set(p.Addr, &p)
	m.emit(Event{Kind: PushChanged, Name: p.Addr})
	return Result{Outcome: Accepted}
}

func (m *Machine) removePushAddress(addr string) {
	m.sessions.pushAddresses.Delete(addr)
	m.emit(Event{Kind: PushChanged, Name: addr})
}

// removePushAddressesOfToken removes the addresses that workers have registered with a token that no longer
// exists.
func (m *Machine) removePushAddressesOfToken(token uint64) {
	for _, p := range m.sessions.pushAddresses.Values() {
		if p.Token == token && !p.Fixed {
			m.removePushAddress(p.Addr)
		}
	}
}

// removePushAddressesOfWorker removes the addresses that a worker has registered itself, and reports whether
// it removed any. With includeFixed, it also removes those that an operator has added. worker may
// be a name or an address.
func (m *Machine) removePushAddressesOfWorker(worker string, includeFixed bool) (removedAny bool) {
	var addrs []string
	m.sessions.pushAddresses.Scan(func(addr string, p *Push) bool {
		if (p.Worker == worker || addr == worker) && (includeFixed || !p.Fixed) {
			addrs = append(addrs, addr)
		}
		return true
	})
	for _, addr := range addrs {
		m.removePushAddress(addr)
	}
	return len(addrs) > 0
}

// Pushes yields the addresses that the leader dials, sorted.
func (m *Machine) Pushes() iter.Seq[*Push] {
	return func(yield func(*Push) bool) {
		m.sessions.pushAddresses.Scan(func(_ string, p *Push) bool { return yield(p) })
	}
}
