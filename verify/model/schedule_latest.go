package model

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models the overlap policy latest, which exists from feature level 8 on
// (docs/reference/schedules.md).

// defaultOverlap returns the policy of a request that names none. stored may be nil.
func defaultOverlap(c *fsmpb.SetSchedule, stored *Schedule) uint32 {
	if stored != nil && stored.Overlap == overlapAllow {
		return overlapAllow
	}
	if c.GetMisfire() == misfireAll && c.GetTask().GetUniqueKey() == "" {
		return overlapQueue
	}
	return overlapLatest
}

// supersede handles the earlier regular runs that still wait at a fire time. It returns the run that
// takes over this fire time, or nil.
func (m *Machine) supersede(s *Schedule, at int64) (reused *Task) {
	template := s.spec.GetTask()
	for _, id := range s.regularRuns {
		t := m.tasks[id]
		if t == nil || !t.isWaiting() || t.Generation > 1 || t.isWorkflow() {
			continue
		}
		isUnstarted := t.Attempts == 0 && len(t.pastAttempts) == 0
		isPlain := t.broadcast == nil && template.GetBroadcast() == nil && t.Unique == "" && template.GetUniqueKey() == ""
		blocksNextRun := t.Unique != "" && t.Unique == template.GetUniqueKey() && t.holdsKey()
		switch {
		case m.awaitsCancel(id):
			m.cancelEarly(id)
		case t.Failures > 0:
			m.finish(t, Dead, "overlapped")
		case reused == nil && isUnstarted && isPlain && t.Queue == template.GetQueue() && t.Maker == s.Maker:
			reused = t
			m.reuseRun(s, t, at)
		case t.Queue != template.GetQueue() || t.Kind != template.GetKind() || (isUnstarted && !blocksNextRun):
			m.finish(t, Cancelled, "overlapped")
		}
	}
	s.regularRuns = slices.DeleteFunc(slices.Clone(s.regularRuns), func(id uint64) bool {
		return m.tasks[id] == nil || m.tasks[id].Terminal() || m.tasks[id].Generation > 1
	})
	return reused
}

// cancelEarly applies the oldest bulk cancellation that has yet to reach a task.
func (m *Machine) cancelEarly(id uint64) {
	op := m.bulkOps[slices.IndexFunc(m.bulkOps, func(op *bulkOperation) bool { return op.action == sweepCancel && op.has(id) })]
	op.drop(id)
	m.applyBulkOp(op, id, true)
}

// reuseRun gives a waiting run a new fire time and the schedule's current task. It keeps its start time,
// and its deadline unless the schedule has changed that.
func (m *Machine) reuseRun(s *Schedule, t *Task, at int64) {
	s.Overlapped++
	m.recordSkip(s, t.FireTime, "SCHEDULE_BUSY")
	s.LastFire, s.LastTask = at, t.ID
	old := *t
	spec := proto.CloneOf(s.spec.GetTask())
	spec.Delay, spec.RunAt = 0, t.Eligible
	m.replace(t, spec)
	t.FireTime = at
	if t.timeLimit == old.timeLimit {
		t.LimitAt = old.LimitAt
	}
}
