package rpc

import (
	"errors"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// CheckTask validates a task without a cluster. It returns an error that lists the fields that
// every master would reject, or nil. A master may still reject the task, because it has a lower
// payload limit or no capacity.
func CheckTask(t *taskraftv1.TaskSpec) error {
	var v violations
	mostPermissiveServer().parseSpec(&v, "", t)
	return v.nonStatusError()
}

// CheckSchedule validates a schedule without a cluster. It returns the spec in the normalized form
// in which masters report it, or an error that lists the fields that every master would reject. An
// unspecified overlap policy stays so, because it depends on the cluster (see ResolveOverlap).
func CheckSchedule(name string, spec *taskraftv1.ScheduleSpec) (*taskraftv1.ScheduleSpec, error) {
	var v violations
	v.checkScheduleName("name", name)
	set := mostPermissiveServer().parseScheduleSpec(&v, spec)
	if err := v.nonStatusError(); err != nil {
		return nil, err
	}
	out := toAPISchedule(&fsm.Schedule{
		Cron: set.GetCron(), TimeZone: set.GetTimeZone(), Task: set.GetTask(), Paused: true,
		Misfire: fsm.Misfire(set.GetMisfire()), MaxMisfires: set.GetMaxMisfires(), Overlap: fsm.Overlap(set.GetOverlap()), Jitter: set.GetJitter(),
		StartAt: set.GetStartAt(), EndAt: set.GetEndAt(), RunAtCreate: set.GetRunAtCreate(),
	}, 0).GetSpec()
	out.Overlap = spec.GetOverlap()
	return out, nil
}

// ResolveOverlap returns the overlap policy that a cluster at the newest feature level stores for
// spec. stored is the spec of the schedule that it replaces, or nil.
func ResolveOverlap(spec, stored *taskraftv1.ScheduleSpec) taskraftv1.OverlapPolicy {
	if spec.GetOverlap() != taskraftv1.OverlapPolicy_OVERLAP_POLICY_UNSPECIFIED {
		return spec.GetOverlap()
	}
	var old *fsm.Schedule
	if stored != nil {
		old = &fsm.Schedule{Overlap: overlapFromAPI[stored.GetOverlap()]}
	}
	set := &fsmpb.SetSchedule{Misfire: uint32(misfireFromAPI[spec.GetMisfire()]), Task: &fsmpb.TaskSpec{UniqueKey: spec.GetTask().GetUniqueKey()}}
	return overlapToAPI[fsm.DefaultOverlap(set, old)]
}

// mostPermissiveServer returns a Server without a node, for validation. It has the highest limits
// that a master can have.
func mostPermissiveServer() *Server { return &Server{cfg: Config{MaxPayload: fsm.MaxPayload}} }

// nonStatusError returns the violations as an ordinary error instead of a status, or nil if there are
// none.
func (v *violations) nonStatusError() error {
	if len(v.listed) == 0 {
		return nil
	}
	return errors.New(v.message(len(v.listed)))
}
