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
	mostPermissiveServer().parseSpec(&v, "", t)
	return v.plainError()
}

// CheckSchedule returns a schedule as masters show it once they have it, or what every master refuses in it.
func CheckSchedule(name string, spec *taskraftv1.ScheduleSpec) (*taskraftv1.ScheduleSpec, error) {
	var v violations
	v.checkScheduleName("name", name)
	set := mostPermissiveServer().parseScheduleSpec(&v, spec)
	if err := v.plainError(); err != nil {
		return nil, err
	}
	return toAPISchedule(&fsm.Schedule{
		Cron: set.GetCron(), TimeZone: set.GetTimeZone(), Task: set.GetTask(), Paused: true,
		Misfire: fsm.Misfire(set.GetMisfire()), MaxMisfires: set.GetMaxMisfires(), Overlap: fsm.Overlap(set.GetOverlap()), Jitter: set.GetJitter(),
	}, 0).GetSpec(), nil
}

// mostPermissiveServer has the highest limits that a master can have.
func mostPermissiveServer() *Server { return &Server{cfg: Config{MaxPayload: fsm.MaxPayload}} }

func (v *violations) plainError() error {
	if len(v.listed) == 0 {
		return nil
	}
	return errors.New(v.message(len(v.listed)))
}
