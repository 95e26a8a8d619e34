package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// OverlapLatest keeps a schedule's runs from piling up. Its runs wait for each other, as with
// OverlapQueue, but each fire time first supersedes the earlier regular runs that wait:
//   - A run that has never started becomes the run of the new fire time. It keeps its place in the
//     queue. If it were cancelled instead, no run would ever start behind a backlog.
//   - A run that waits for a retry becomes Dead, so that its callbacks report the failure.
//   - A run is cancelled if it cannot take the new definition, or if it has another queue or kind,
//     which may no longer have a worker.
//
// Manual runs, backfills, manual retries and workflows that have begun are left alone.

// DefaultOverlap returns the policy for a definition that names none. stored is the schedule that
// the definition replaces, or nil. A stored OverlapAllow stays, because programs repeat the
// definitions that they sent when that was the default.
func DefaultOverlap(c *fsmpb.SetSchedule, stored *Schedule) Overlap {
	switch {
	case stored != nil && stored.Overlap == OverlapAllow:
		return OverlapAllow
	// The schedule wants every run. With a unique key, the next run could not wait anyway.
	case Misfire(c.GetMisfire()) == MisfireAll && c.GetTask().GetUniqueKey() == "":
		return OverlapQueue
	}
	return OverlapLatest
}

// supersedeRuns applies OverlapLatest at the fire time at. It returns the id of the run that has
// taken this fire time, or 0 if the caller must submit one. The caller must store s.
func (m *Machine) supersedeRuns(s *Schedule, at int64) (reused uint64) {
	var unfinished []uint64
	for _, id := range s.RegularRuns {
		t, ok := m.tasks.Get(id)
		if !ok || !t.Unfinished() || t.Generation > 1 {
			continue
		}
		q := m.queueStates[t.Queue]
		switch {
		case !t.IsPending() || mustFinish(t):
			unfinished = append(unfinished, id)
		case m.applyPendingCancellation(q, t):
		case t.Failures > 0:
			m.killTask(q, t, Dead, ReasonOverlapped)
		case reused == 0 && s.canReuseRun(t):
			m.reuseRun(s, t, at)
			reused, unfinished = id, append(unfinished, id)
		case t.Queue != s.queue() || t.Kind != s.Task.GetKind(), neverStarted(t) && !holdsKeyOf(t, s.Task):
			m.cancelTask(q, t, ReasonOverlapped)
		default: // it was snoozed or has lost its worker, or its unique key prevents the next run
			unfinished = append(unfinished, id)
		}
	}
	s.RegularRuns = slices.Clip(unfinished)
	return reused
}

func holdsKeyOf(t *Task, spec *fsmpb.TaskSpec) bool {
	return spec.GetUniqueKey() != "" && heldUniqueKey(t) == spec.GetUniqueKey()
}

// canReuseRun reports whether replaceWaitingTask can give the waiting run t the schedule's current task.
func (s *Schedule) canReuseRun(t *Task) bool {
	isPlain := t.Broadcast() == nil && s.Task.GetBroadcast() == nil && t.Extras.UniqueKey+s.Task.GetUniqueKey() == ""
	return isPlain && neverStarted(t) && t.Queue == s.queue() && t.Maker == s.Maker
}

// reuseRun makes a run that has never started the run of the fire time at. Its old fire time counts
// as skipped.
func (m *Machine) reuseRun(s *Schedule, t *Task, at int64) {
	s.OverlapsTotal++
	m.recordSkip(s, t.Extras.FireTime, ScheduleBusy)
	s.LastFire, s.LastTask = max(s.LastFire, at), t.ID
	spec := proto.CloneOf(s.Task)
	spec.RunAt = t.EligibleAt
	m.replaceWaitingTask(t, spec, &taskOrigin{fireTime: at})
}
