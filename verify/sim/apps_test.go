package sim

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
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

// The fire times that pass while a schedule is dormant are missed runs when it wakes.
func TestDormantScheduleWakesWithMissedRuns(t *testing.T) {
	s := newScenario(t, feature.AppSchedules)
	fire := func() fsm.Result {
		items := s.fireItems(s.table.Schedule("s"), s.now)
		return s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fire{Fire: &fsmpb.Fire{Items: items}}})
	}
	set := &fsmpb.SetSchedule{
		Schedule: "s", Cron: "@every 1h", StartAt: epoch + minute, Task: &fsmpb.TaskSpec{Queue: "a"}, App: "shop", Revision: "r1",
		Misfire: uint32(fsm.MisfireAll), MaxMisfires: 2,
	}
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: set}})
	fire()
	s.open(&fsmpb.OpenSession{Worker: "w", App: "shop"})
	s.tickUntil(epoch + 5*hour)
	fire()
	if n := s.table.Schedule("s").FiredTotal; n != 0 {
		t.Fatalf("the dormant schedule has fired %d times (S11)", n)
	}
	s.open(&fsmpb.OpenSession{Worker: "w", App: "shop", Schedules: map[string]string{"s": "r1"}})
	fire()
	if got := s.table.Schedule("s"); got.FiredTotal != 2 || got.LastFire != epoch+minute+4*hour {
		t.Errorf("the schedule has fired %d times, last for %d; want the two newest missed runs (S11)", got.FiredTotal, got.LastFire)
	}
}
