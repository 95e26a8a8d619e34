package leader

import "time"

// Contact is what the leader knows about a session's connection.
type Contact struct {
	Silent   time.Duration // since the last message of its worker
	Attached bool          // it has a stream or a poll, or it pulls and was heard recently
}

// Contact describes a session's connection; false when this master does not lead or does
// not know the session.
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
		Attached: s.stream != nil || s.poll != nil || s.pull && !l.isUnresponsive(s),
	}, true
}
