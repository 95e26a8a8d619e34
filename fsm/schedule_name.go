package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The names of schedules are global, but the programs that declare schedules know nothing of each
// other. From feature level 8 on, a declared schedule is therefore identified by its name and queue.
// Without a named application its kind counts too, because several services may share a queue. If
// another schedule has the name, the declared schedule is stored under a longer name, and keeps it.

// maxScheduleName is the longest name of a schedule, in bytes.
const maxScheduleName = 128

// declaredName returns the name by which the schedule's code knows it.
func (s *Schedule) declaredName() string { return cmp.Or(s.DeclaredName, s.Name) }

// StoredScheduleName returns the name of the schedule that a command creates or replaces.
//
// A command that declares nothing also finds a schedule under its longer name. Otherwise a rollback
// to code that does not declare its schedules would double them.
func (m *Machine) StoredScheduleName(c *fsmpb.SetSchedule) string {
	name, queue, kind := c.GetSchedule(), queueName(c.GetTask().GetQueue()), c.GetTask().GetKind()
	if !m.atLevel(feature.CodeOwners) || (c.GetKeepOwner() && c.GetApp() == "") {
		return name
	}
	var withOtherKind, free string
	for _, candidate := range candidateScheduleNames(name, queue, kind) {
		switch s := m.Schedule(candidate); {
		case s == nil:
			free = cmp.Or(free, candidate)
		case s.declaredName() != name || s.queue() != queue:
		case s.Task.GetKind() == kind:
			return candidate
		case isNamedApp(c.GetApp()) && s.App != CodeOwner:
			withOtherKind = cmp.Or(withOtherKind, candidate)
		}
	}
	if c.GetRevision() == "" {
		return name
	}
	return cmp.Or(withOtherKind, free, name)
}

// candidateScheduleNames returns the names under which a declared schedule can be stored, in the
// order of preference: NAME, QUEUE.NAME, and the start of that with a digest.
func candidateScheduleNames(name, queue, kind string) []string {
	const digestBytes = 4
	names := []string{name}
	qualified := queue + "." + name
	if len(qualified) <= maxScheduleName {
		names = append(names, qualified)
	}
	digest := sha256.Sum256([]byte(queue + "/" + name + "/" + kind))
	suffix := "-" + hex.EncodeToString(digest[:digestBytes])
	return append(names, Clip(qualified, maxScheduleName-len(suffix))+suffix)
}

// DeclarationKey returns the key under which a session of an application lists the revision of a
// schedule in its code. Sessions of older workers list only the schedule's name.
func DeclarationKey(app, name, queue, kind string) string {
	if app != CodeOwner {
		kind = ""
	}
	return queueName(queue) + "/" + name + "/" + kind
}

// isPausedInAnotherQueue reports whether a new schedule s is declared, and its token has a paused
// declaration of the same name and kind. The task has then probably moved, which must not end the pause.
func (m *Machine) isPausedInAnotherQueue(s *Schedule) bool {
	if s.Revision == "" || !m.atLevel(feature.CodeOwners) {
		return false
	}
	for _, other := range m.schedules.records.Values() {
		if other.Paused && other.Revision != "" && other.Maker == s.Maker && other.declaredName() == s.declaredName() && other.Task.GetKind() == s.Task.GetKind() {
			return true
		}
	}
	return false
}
