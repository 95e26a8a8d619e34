package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// member is a master's latest description of itself.
type member struct {
	id    string
	level uint32 // the highest feature level that the master supports
}

func (m *Machine) setMember(c *fsmpb.SetMember) Result {
	m.members[c.GetName()] = member{c.GetServerId(), c.GetLevel()}
	return Result{Outcome: "ACCEPTED"}
}

// Locked reports whether the masters accept only TLS.
func (m *Machine) Locked() bool { return m.locked }

// finalize raises the feature level if every member supports the new level. The level never
// decreases.
func (m *Machine) finalize(c *fsmpb.Finalize) Result {
	ok := c.GetLevel() >= m.level && len(m.members) > 0
	for _, member := range m.members {
		ok = ok && member.level >= c.GetLevel()
	}
	if !ok {
		return Result{Outcome: "LEVEL_REFUSED"}
	}
	// Feature levels 4 and 7 change the ids of error groups, so bulk retries of dead tasks must
	// finish first.
	if (m.level < 4 && c.GetLevel() >= 4) || (m.level < 7 && c.GetLevel() >= 7) {
		m.finishDeadRetries()
	}
	if m.level < 5 && c.GetLevel() >= 5 {
		m.migrateFanOutLimits()
	}
	if m.level < 6 && c.GetLevel() >= 6 && len(m.tasks) > 0 {
		m.upgradedAt = m.now
	}
	if m.level < 8 && c.GetLevel() >= 8 {
		m.recordKeyHolds()
	}
	m.level = c.GetLevel()
	return Result{Outcome: "ACCEPTED"}
}
