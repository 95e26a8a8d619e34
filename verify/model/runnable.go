package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 2 on, a worker names the kinds that it has handlers for, and the programs that
// it runs for tasks of the kind "command"; nothing named means all. It gets no other tasks, and
// none like those that it has handed back as not runnable since it attached last.

const commandKind = "command"

// need is what a worker must be able to run for a task.
type need struct{ kind, program string }

// ability is what a session can run.
type ability struct {
	kinds, programs []string
	refused         []need
	blobs           bool
	steps           bool // it knows them: another one would do those again that are recorded
}

func (a *ability) runs(t *Task) bool {
	if !a.steps && t.hasSteps() || !a.blobs && t.needsBlobs() {
		return false
	}
	if len(a.kinds) > 0 && !slices.Contains(a.kinds, t.Kind) {
		return false
	}
	if t.Program != "" && len(a.programs) > 0 && !slices.Contains(a.programs, t.Program) {
		return false
	}
	return !slices.Contains(a.refused, need{t.Kind, t.Program})
}

// The reasons of a hand-back.
const (
	cannotRun = 1
	unwell    = 2
)

// unwellInARow is how often a task may come back because its workers were unwell. Then it may be
// the task that makes them so, and the next time it has failed.
const unwellInARow = 5

// handBack returns a running task to its place in the queue.
func (m *Machine) handBack(t *Task, h *fsmpb.Handback) {
	m.touch(t)
	cause := "released"
	switch h.GetReason() {
	case cannotRun:
		cause = "cannot_run"
		if t.Kind == commandKind && t.Program == "" {
			t.Program = h.GetProgram() // its submit did not say it
		}
		s := m.sessions[t.Session]
		s.can.refused = append(s.can.refused, need{t.Kind, t.Program})
	case unwell:
		if cause = "unwell"; m.unwellBefore(t) >= unwellInARow {
			m.failedAs(t, "release", &fsmpb.Failure{Error: cmp.Or(h.GetDetail(), "worker unwell")})
			return
		}
	}
	t.endAttempt(m.now, cause, "release", 0)
	t.clearAttempt()
	t.State = Ready
}

// unwellBefore counts the latest attempts that ended so. Attempts whose ends were nobody's fault do
// not interrupt the row.
func (m *Machine) unwellBefore(t *Task) (n int) {
	for _, e := range slices.Backward(t.ended) {
		switch e.cause {
		case "unwell":
			n++
		case "released", "cannot_run", "closed", "removed", "left", "revoked":
		default:
			return n
		}
	}
	return n
}

// stuckSlots counts the slots whose handlers do not return, though the session no longer holds
// their attempts.
func (m *Machine) stuckSlots(s *session) (n int) {
	for _, fence := range s.stuck {
		if !slices.ContainsFunc(m.holding(s), func(t *Task) bool { return t.Fence == fence }) {
			n++
		}
	}
	return n
}

// hasAlternative reports whether a session that the task does not shun could run it (S47), also after it has
// gained steps, or blobs that the shunned one could read.
func (m *Machine) hasAlternative(t *Task, to *session) bool {
	for id, s := range m.sessions {
		can := s.can
		can.blobs = true // the sessions are compared instead
		if !slices.Contains(t.shunned, id) && !s.draining && !m.workers[s.worker].Drained &&
			s.serves(t.Queue) && s.has(t.Require) && m.usable(s).cover(t.needs) && s.can.steps && (s.can.blobs || !to.can.blobs) && can.runs(t) {
			return true
		}
	}
	return false
}

func (m *Machine) shuns(t *Task, s *session) bool {
	return slices.ContainsFunc(t.shunned, func(id uint64) bool { return m.sessions[id] == s }) && m.hasAlternative(t, s)
}
