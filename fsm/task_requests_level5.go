package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// Before level 6, the number of request ids is limited, and they expire through Machine.dueNames.

// canAddRequests reports whether n more request ids can be stored. From level 6 on, only the
// leader's memory and disk limit them.
func (m *Machine) canAddRequests(n int) bool {
	switch {
	case m.atLevel(feature.KeyWindows):
		return true
	case m.atLevel(feature.PackedStorage):
		return m.requests.Len()+n <= MaxRequestIDs
	}
	return m.requests.Len()+n <= maxUnpackedRequestIDs
}

// moveRequestsToDueNames moves the request ids that expire first to the due names, if they have expired
// and no other name is due earlier. Ids with the same expiry time are then dropped in alphabetical
// order.
func (m *Machine) moveRequestsToDueNames() {
	at := m.requests.nextDeadline()
	if at == 0 || at > m.now || m.atLevel(feature.KeyWindows) {
		return
	}
	if next, ok := m.nextDueName(); ok && next.at < at {
		return
	}
	for m.requests.nextDeadline() == at {
		r := m.requests.nextToExpire()
		m.requests.unmarkExpirable(r)
		m.setNameDue(dueRequest, r.id, 0, at)
	}
}

// moveRequestsFromDueNames undoes moveRequestsToDueNames, which affects no decision. A master that has loaded a
// snapshot has no request ids among its due names, so the index cache and the upgrade to level 6
// must not leave any there (C1).
func (m *Machine) moveRequestsFromDueNames() {
	for _, it := range m.dueNames.Items() {
		if it.kind == dueRequest {
			m.dueNames.Delete(it)
			m.requests.markExpirable(m.requests.get(it.name), KeepRequestID)
		}
	}
}
