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

// taskType is what a worker must be able to run for a task.
type taskType struct{ kind, program string }

// capabilities is what a session can run.
type capabilities struct {
	kinds, programs []string
	rejected        []taskType
	blobs           bool
	steps           bool // it knows them: another one would do those again that are recorded
}

func (c *capabilities) canRun(t *Task) bool {
	if !c.steps && t.hasSteps() || !c.blobs && t.needsBlobs() {
		return false
	}
	if len(c.kinds) > 0 && !slices.Contains(c.kinds, t.Kind) {
		return false
	}
	if t.Program != "" && len(c.programs) > 0 && !slices.Contains(c.programs, t.Program) {
		return false
	}
	return !slices.Contains(c.rejected, taskType{t.Kind, t.Program})
}

// The reasons of a hand-back.
const (
	releaseCannotRun = 1
	releaseUnhealthy = 2
)

// maxUnhealthyReleases is how often a task may come back because its workers were unwell. Then it may be
// the task that makes them so, and the next time it has failed.
const maxUnhealthyReleases = 5

// releaseTask returns a running task to its place in the queue.
func (m *Machine) releaseTask(t *Task, h *fsmpb.Handback) {
	m.touch(t)
	cause := "released"
	switch h.GetReason() {
	case releaseCannotRun:
		cause = "cannot_run"
		if t.Kind == commandKind && t.Program == "" {
			t.Program = h.GetProgram() // its submit did not say it
		}
		s := m.sessions[t.Session]
		s.caps.rejected = append(s.caps.rejected, taskType{t.Kind, t.Program})
	case releaseUnhealthy:
		if cause = "unwell"; m.countUnhealthyReleases(t) >= maxUnhealthyReleases {
			m.failAttemptAs(t, "release", &fsmpb.Failure{Error: cmp.Or(h.GetDetail(), "worker unwell")})
			return
		}
	}
	t.endAttempt(m.now, cause, "release", 0)
	t.clearAttempt()
	t.State = Ready
}

// countUnhealthyReleases counts the latest attempts that ended so. Attempts whose ends were nobody's fault do
// not interrupt the row.
func (m *Machine) countUnhealthyReleases(t *Task) (n int) {
	for _, e := range slices.Backward(t.pastAttempts) {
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

// countStuckSlots counts the slots whose handlers do not return, though the session no longer holds
// their attempts.
func (m *Machine) countStuckSlots(s *session) (n int) {
	for _, fence := range s.stuck {
		if !slices.ContainsFunc(m.heldTasks(s), func(t *Task) bool { return t.Fence == fence }) {
			n++
		}
	}
	return n
}

// hasAlternative reports whether a session that the task does not shun could run it (S47), also after it has
// gained steps, or blobs that the shunned one could read.
func (m *Machine) hasAlternative(t *Task, avoided *session) bool {
	for id, s := range m.sessions {
		caps := s.caps
		caps.blobs = true // the sessions are compared instead
		if !slices.Contains(t.avoidedSessions, id) && !s.draining && !m.workers[s.worker].Drained &&
			s.serves(t.Queue) && s.hasLabels(t.Require) && m.usableResources(s).covers(t.needs) && s.caps.steps && (s.caps.blobs || !avoided.caps.blobs) && caps.canRun(t) {
			return true
		}
	}
	return false
}

func (m *Machine) avoidsSession(t *Task, s *session) bool {
	return slices.ContainsFunc(t.avoidedSessions, func(id uint64) bool { return m.sessions[id] == s }) && m.hasAlternative(t, s)
}
