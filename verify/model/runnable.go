package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 2 on, a worker lists the kinds for which it has handlers, and the programs
// that it runs for tasks of the kind "command". An empty list means all. The worker receives no
// other tasks, and none of a type that it has released as not runnable since it last attached.

const commandKind = "command"

// taskType is the kind and program that a worker must support to run a task.
type taskType struct{ kind, program string }

// capabilities describes which tasks a session can run.
type capabilities struct {
	kinds, programs []string
	unrunnableTypes []taskType
	blobs           bool
	compensates     bool
	steps           bool // the worker supports steps; any other worker would repeat the recorded steps
}

func (c *capabilities) canRun(t *Task) bool {
	if (!c.steps && t.hasSteps()) || (!c.blobs && t.needsBlobs()) || (!c.compensates && t.onlyCompensates()) {
		return false
	}
	if len(c.kinds) > 0 && !slices.Contains(c.kinds, t.Kind) {
		return false
	}
	if t.Program != "" && len(c.programs) > 0 && !slices.Contains(c.programs, t.Program) {
		return false
	}
	return !slices.Contains(c.unrunnableTypes, taskType{t.Kind, t.Program})
}

// The reasons for which a worker releases a task.
const (
	releaseCannotRun = 1
	releaseUnhealthy = 2
)

// maxUnhealthyReleases is how many times in a row unhealthy workers may release a task. After that,
// the task itself may be the cause, so the next such release counts as a failure.
const maxUnhealthyReleases = 5

// releaseTask returns a running task to its previous position in the queue.
func (m *Machine) releaseTask(t *Task, h *fsmpb.Handback) {
	m.touch(t)
	cause := "released"
	switch h.GetReason() {
	case releaseCannotRun:
		cause = "cannot_run"
		if t.Kind == commandKind && t.Program == "" {
			// The submit did not specify the program, so take it from the worker's report.
			t.Program = h.GetProgram()
		}
		s := m.sessions[t.Session]
		s.caps.unrunnableTypes = append(s.caps.unrunnableTypes, taskType{t.Kind, t.Program})
	case releaseUnhealthy:
		cause = "unwell"
		if m.countUnhealthyReleases(t) >= maxUnhealthyReleases {
			m.failAttemptAs(t, "release", &fsmpb.Failure{Error: cmp.Or(h.GetDetail(), "worker unwell")})
			return
		}
	default:
		m.noteCutOff(t)
	}
	m.endAttempt(t, cause, "release", 0)
	t.clearAttempt()
	t.State = Ready
}

// countUnhealthyReleases counts the task's latest consecutive attempts that an unhealthy worker
// released. Attempts that ended through no fault of the task or worker do not interrupt the
// sequence.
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

// countStuckSlots counts the slots whose handlers do not return, although the session no longer
// holds their attempts.
func (m *Machine) countStuckSlots(s *session) (n int) {
	for _, fence := range s.stuck {
		if !slices.ContainsFunc(m.heldTasks(s), func(t *Task) bool { return t.Fence == fence }) {
			n++
		}
	}
	return n
}

// canRunElsewhere reports whether a session that the task does not avoid could run it (S47). The
// task may gain steps and blobs later, so that session must support steps. It must also support
// blobs and compensations if the avoided session does.
func (m *Machine) canRunElsewhere(t *Task, avoided *session) bool {
	for id, s := range m.sessions {
		caps := s.caps
		// Make canRun ignore blobs. The condition below compares blob support with that of the
		// avoided session instead.
		caps.blobs = true
		if avoided.caps.compensates && !caps.compensates {
			continue
		}
		caps.compensates = true
		if !slices.Contains(t.avoidedSessions, id) && !s.draining && !m.workers[s.worker].Drained &&
			s.serves(t.Queue) && s.hasLabels(t.Require) && m.usableResources(s).covers(t.needs) && s.caps.steps && (s.caps.blobs || !avoided.caps.blobs) && caps.canRun(t) {
			return true
		}
	}
	return false
}

func (m *Machine) avoidsSession(t *Task, s *session) bool {
	return slices.ContainsFunc(t.avoidedSessions, func(id uint64) bool { return m.sessions[id] == s }) && m.canRunElsewhere(t, s)
}
