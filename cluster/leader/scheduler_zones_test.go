package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

func fireCommand(items ...*fsmpb.FireItem) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Fire{Fire: &fsmpb.Fire{Items: items}}}
}

// TestChangedZoneRulesKeepEveryRun plays three days. On the second day, a leader whose zone is an
// hour ahead or behind takes over. Another zone stands for the first leader's outdated rules.
func TestChangedZoneRulesKeepEveryRun(t *testing.T) {
	const newZone = "Etc/GMT-2"
	start := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		cron             string
		runsPerDay       int
		storesLocalTimes bool
	}{
		{"0 9 * * *", 1, false},
		{"30 9,15 * * *", 2, false},
		{"0 9 * * *", 1, true},
		{"0 9,10 * * *", 2, true},
		{"*/20 9-11 * * *", 9, true},
	} {
		for _, oldZone := range []string{"Etc/GMT-1", "Etc/GMT-3"} {
			for change := 28 * time.Hour; change < 39*time.Hour; change += 50 * time.Minute {
				sim := &scheduleSim{t: t, m: fsm.New(), level: feature.LocalTimes}
				sim.apply(start.UnixNano(), setSchedule(&fsmpb.SetSchedule{Schedule: "s", Cron: tt.cron, TimeZone: newZone, Misfire: uint32(fsm.MisfireSkip)}))
				leadUntil := func(zone string, end time.Time) {
					rule, err := cron.Parse(tt.cron, zone)
					if err != nil {
						t.Fatal(err)
					}
					for s := sim.m.Schedule("s"); s.NextFire < end.UnixNano(); s = sim.m.Schedule("s") {
						now := max(s.NextFire, start.UnixNano())
						items := buildFireItems(s, rule, now)
						if !tt.storesLocalTimes {
							items[0].NextLocalTime = 0
						}
						sim.apply(now, fireCommand(items...))
					}
				}
				changeTime := start.Add(change)
				leadUntil(oldZone, changeTime)
				if move := buildMoveItem(sim.m.Schedule("s"), changeTime.UnixNano()); move != nil && tt.storesLocalTimes {
					sim.apply(changeTime.UnixNano(), fireCommand(move))
				}
				leadUntil(newZone, start.Add(72*time.Hour))
				if len(sim.fired) != 3*tt.runsPerDay {
					t.Error(invariant.Violation("S11", "%+v, from %s at %v: %d runs in three days", tt, oldZone, changeTime, len(sim.fired)))
				}
			}
		}
	}
}

func TestNewLeaderMovesPlannedRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		propose := func(c *fsmpb.Command) {
			if _, _, err := r.e.Propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		propose(setSchedule(&fsmpb.SetSchedule{Schedule: "s", Cron: "0 9 * * *", TimeZone: "Europe/Berlin"}))
		r.state.mu.RLock()
		s := r.state.machine.Schedule("s")
		r.state.mu.RUnlock()
		// A leader with outdated rules has planned the run an hour early.
		propose(fireCommand(&fsmpb.FireItem{
			Schedule: "s", SpecVersion: s.Version, FireTime: s.NextFire,
			NextFire: s.NextFire - int64(time.Hour), NextLocalTime: s.NextLocalTime, Move: true,
		}))
		r.e.End(Leader{})
		r.begin(2)
		want := time.Unix(0, s.NextFire)
		time.Sleep(time.Until(want) + time.Minute)
		if got := r.fireTimes("s"); s.NextLocalTime == 0 || len(got) != 1 || !got[0].Equal(want) {
			t.Errorf("fired at %v for the local time %d, want only %v", got, s.NextLocalTime, want)
		}
		r.checkFollowerMatches()
	})
}
