package leader

import "time"

// Contact describes the connection between the leader and a session's worker.
type Contact struct {
	Silent   time.Duration // time since the worker's last message
	Attached bool          // the session has a stream or a poll, or is a pull session with a recent message
}

// Contact returns the status of a session's connection. It returns false if this master is not the
// leader, or does not know the session.
func (e *Engine) Contact(session uint64) (Contact, bool) {
	l, err := e.activeLeadership()
	if err != nil {
		return Contact{}, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sessionsByID[session]
	if s == nil {
		return Contact{}, false
	}
	return Contact{
		Silent:   l.sessionNow() - s.lastContact,
		Attached: s.stream != nil || s.poll != nil || (s.usesPolling && !l.isUnresponsive(s)),
	}, true
}
