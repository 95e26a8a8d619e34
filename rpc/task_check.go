package rpc

import (
	"errors"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// CheckTask returns what every master refuses in a task, field by field; nil: nothing. A master may also have a lower
// limit for payloads, or no room.
func CheckTask(t *taskraftv1.TaskSpec) error {
	var v violations
	anyMaster().spec(&v, "", t)
	return v.plain()
}

// CheckSchedule returns a schedule as masters show it once they have it, or what every master refuses in it.
func CheckSchedule(name string, spec *taskraftv1.ScheduleSpec) (*taskraftv1.ScheduleSpec, error) {
	var v violations
	v.schedule("name", name)
	set := anyMaster().scheduleSpec(&v, spec)
	if err := v.plain(); err != nil {
		return nil, err
	}
	return schedule(&fsm.Schedule{
		Cron: set.GetCron(), TimeZone: set.GetTimeZone(), Task: set.GetTask(), Paused: true,
		Misfire: fsm.Misfire(set.GetMisfire()), MaxMisfires: set.GetMaxMisfires(), Overlap: fsm.Overlap(set.GetOverlap()), Jitter: set.GetJitter(),
	}, 0).GetSpec(), nil
}

// anyMaster has the highest limits that a master can have.
func anyMaster() *Server { return &Server{cfg: Config{MaxPayload: fsm.MaxPayload}} }

func (v *violations) plain() error {
	if len(v.first) == 0 {
		return nil
	}
	return errors.New(v.message(len(v.first)))
}
