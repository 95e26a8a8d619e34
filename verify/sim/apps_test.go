package sim

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A schedule is deleted exactly seven days after it last became dormant, even without sessions.
func TestDormantScheduleIsDeletedAfterSevenDays(t *testing.T) {
	s := newScenario(t, feature.AppSchedules)
	deploy := func(revisions map[string]string) uint64 {
		return s.open(&fsmpb.OpenSession{Worker: "w", App: "shop", Schedules: revisions})
	}
	set := &fsmpb.SetSchedule{Schedule: "s", Cron: "@daily", Task: &fsmpb.TaskSpec{Queue: "a"}, App: "shop", Revision: "r1"}
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: set}})
	deploy(nil)
	s.tickUntil(epoch + 6*24*hour)
	deploy(map[string]string{"s": "r2"})
	session := deploy(nil)
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: session}}})

	end := s.now + dormantRetention
	s.tickUntil(end - 1)
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
	if s.table.Schedule("s") == nil {
		t.Fatal("the schedule is deleted too early")
	}
	s.tickUntil(end)
	if s.table.Schedule("s") != nil {
		t.Error("the schedule still exists after seven dormant days")
	}
}
