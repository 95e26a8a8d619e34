package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// Below feature level 6, the number of request ids is limited, and they expire through the general
// index of deadlines, Machine.namedDeadlines.

// canAddRequests reports whether n more request ids can be stored. From level 6 on, only the
// leader's memory and disk limit them.
func (m *Machine) canAddRequests(n int) bool {
	switch {
	case m.atLevel(feature.KeyWindows):
		return true
	case m.atLevel(feature.PackedStorage):
		return m.requests.Len()+n <= MaxRequestIDs
	}
	return m.requests.Len()+n <= maxRequestIDsBelowLevel4
}

// moveRequestsToNamedDeadlines moves the request ids with the earliest expiry time into Machine.namedDeadlines,
// the index of deadlines that ticks process. It does so only if they have expired, and nothing in
// that index is due earlier. Ids with the same expiry time are then dropped in alphabetical order.
func (m *Machine) moveRequestsToNamedDeadlines() {
	at := m.requests.nextDeadline()
	if at == 0 || at > m.now || m.atLevel(feature.KeyWindows) {
		return
	}
	if next, ok := m.nextNamedDeadline(); ok && next.at < at {
		return
	}
	for m.requests.nextDeadline() == at {
		r := m.requests.nextToExpire()
		m.requests.cancelKeyExpiry(r)
		m.setNamedDeadline(dueIdempotencyKeyExpiry, r.id, 0, at)
	}
}

// moveRequestsFromNamedDeadlines moves all request ids from Machine.namedDeadlines back to the request table,
// which affects no decision. A master that has loaded a snapshot has no request ids in namedDeadlines. To
// keep all masters equal (C1), the index cache and the upgrade to feature level 6 must not leave
// any there either.
func (m *Machine) moveRequestsFromNamedDeadlines() {
	for _, it := range m.namedDeadlines.Items() {
		if it.kind == dueIdempotencyKeyExpiry {
			m.namedDeadlines.Delete(it)
			m.requests.scheduleKeyExpiry(m.requests.get(it.name), KeepRequestID)
		}
	}
}
