package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// This file has the rules for request ids (idempotency keys) below feature level 6. At those levels
// the number of ids is limited, and they expire through Machine.namedDeadlines, the general index
// of deadlines.

// canAddRequests reports whether n more request ids can be stored. From feature level 6 on it is
// always true, because only the leader's memory and disk limit their number.
func (m *Machine) canAddRequests(n int) bool {
	switch {
	case m.atLevel(feature.KeyWindows):
		return true
	case m.atLevel(feature.PackedStorage):
		return m.requests.Len()+n <= MaxRequestIDs
	}
	return m.requests.Len()+n <= maxRequestIDsBelowLevel4
}

// moveRequestsToNamedDeadlines hands the next expired request ids to Machine.namedDeadlines, the
// index of deadlines that ticks process. It moves all ids that share the earliest expiry time, and
// the index then drops them in alphabetical order. It does nothing if they have not expired yet, or
// if the index has an earlier deadline.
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

// moveRequestsFromNamedDeadlines undoes moveRequestsToNamedDeadlines: it moves all request ids from
// the index of deadlines back to the request table. This changes no decision of the state machine.
//
// It is called before the indexes are cached, and at the upgrade to feature level 6. A replica that
// has loaded a snapshot has no request ids in that index, and all replicas must be equal (C1).
func (m *Machine) moveRequestsFromNamedDeadlines() {
	for _, it := range m.namedDeadlines.Items() {
		if it.kind == dueIdempotencyKeyExpiry {
			m.namedDeadlines.Delete(it)
			m.requests.scheduleKeyExpiry(m.requests.get(scopedRequestID{id: it.name}), KeepRequestID)
		}
	}
}
