package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file simulates workers with the abilities of feature level 2. They list what they can run,
// release tasks with a reason, and report slots whose handlers do not return (stuck slots).

// maybeChangeKind may give a task a kind that not every worker runs.
func (env *simEnv) maybeChangeKind(s *fsmpb.TaskSpec) {
	if !env.cfg.kinds || env.chance(0.5) {
		return
	}
	s.Kind = []string{"m", fsm.KindCommand, fsm.KindCommand}[env.rng.IntN(3)]
	if s.Kind == fsm.KindCommand && env.atLevel2() && env.chance(0.8) {
		s.Program = []string{"ls", "cp"}[env.rng.IntN(2)]
	}
}

// addCapabilities adds random kinds, programs and stuck slots to the command that opens a session.
func (w *worker) addCapabilities(open *fsmpb.OpenSession) {
	if !w.env.atLevel2() || w.env.faultsOver || !w.env.cfg.kinds {
		return
	}
	switch w.env.rng.IntN(4) {
	case 0:
		open.Kinds = []string{"k", "m"}
	case 1:
		open.Kinds = []string{"k", fsm.KindCommand}
		open.Programs = []string{[]string{"ls", "cp"}[w.env.rng.IntN(2)]}
	}
	if w.env.chance(0.1) {
		open.Stuck = w.lastReportedFence()
	}
	if len(open.Kinds) > 0 {
		w.env.cover["attached with kinds"]++
	}
}

// lastReportedFence returns the fencing token of the worker's last reported attempt, if there is
// one. The attempt may be over.
func (w *worker) lastReportedFence() []uint64 {
	if len(w.reported) == 0 {
		return nil
	}
	return []uint64{w.reported[len(w.reported)-1].fence}
}

// sendStuck reports either stuck slots, or that there are no longer any.
func (w *worker) sendStuck() {
	if !w.env.atLevel2() || !w.alive || w.session == 0 {
		return
	}
	stuck := &fsmpb.StuckSlots{}
	if w.env.chance(0.5) {
		stuck.Fences = w.lastReportedFence()
	}
	c := &fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: w.session, Stuck: stuck}}}
	w.sendCommand(c, w.boot(), func(fsm.Result) {})
}

// randomReleaseVerb returns the reason for which the process releases a task instead of running it,
// or "". Some tasks make every worker unhealthy.
func (w *worker) randomReleaseVerb(t *fsm.Task) (verb string) {
	switch {
	case !w.env.atLevel2() || w.env.faultsOver || !w.env.cfg.kinds:
		return ""
	case t.ID%23 == 7, w.env.chance(0.02):
		return "unwell"
	case w.env.chance(0.03):
		return "cannot run"
	}
	return ""
}

// releaseItem returns a job's item for a Release command.
func (w *worker) releaseItem(j *job) *fsmpb.Handback {
	h := &fsmpb.Handback{Task: j.task, Fence: j.fence}
	switch j.verb {
	case "unwell":
		h.Reason = uint32(fsm.HandbackUnwell)
		h.Detail = fmt.Sprint("no memory at ", w.name)
	case "cannot run":
		h.Reason, h.Program = uint32(fsm.HandbackCannotRun), j.program
	}
	return h
}

// coverRelease records the coverage of tasks that were released for a reason, or lost with a worker
// that had announced its shutdown.
func (env *simEnv) coverRelease(e fsm.Event, c *fsmpb.Command) {
	switch {
	case e.Cause == fsm.CauseCannot, e.Cause == fsm.CauseUnwell:
		env.cover["handed back: "+e.Cause.String()]++
	case e.Cause == fsm.CauseFailed && c.GetRelease() != nil:
		env.cover["failed because workers were unwell"]++
	case e.Kind == fsm.TaskReady && e.Cause == fsm.CauseLeft:
		env.cover["lost with a worker that had said so"]++
	}
}

// coverStart records the coverage of starts, mainly in sessions that cannot run every task.
func (env *simEnv) coverStart(e fsm.Event) {
	if e.Kind != fsm.TaskAssigned {
		return
	}
	if q := env.table.Queue(e.Task.Queue); q != nil && q.Settings.GetShare() && e.Task.Extras != nil && e.Task.Extras.ConcurrencyKey != "" {
		env.cover["turn of a key taken"]++
	}
	if s := env.table.Session(e.Session); s != nil {
		if len(s.Kinds) > 0 {
			env.cover["started where its kind runs"]++
		}
		if len(s.Refused) > 0 {
			env.cover["started beside what is refused"]++
		}
		if len(s.Stuck) > 0 {
			env.cover["started beside a stuck slot"]++
		}
		env.coverResources(s)
	}
}
