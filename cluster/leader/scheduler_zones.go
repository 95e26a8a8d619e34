package leader

import (
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// plannedRun returns the time that a schedule's next run has under this master's time zone rules.
// It differs from s.NextFire only if a leader with other rules has planned the run.
func plannedRun(s *fsm.Schedule, rule *cron.Rule) int64 {
	return rule.Relocate(time.Unix(0, s.NextFire), s.NextLocalTime).UnixNano()
}

// moveItems returns up to maxFireItems items that move planned runs to their times under this
// master's time zone rules. A process never changes its rules, so a leader needs no further call
// once the result is empty.
func (l *leadership) moveItems(now int64) (items []*fsmpb.FireItem) {
	t := l.e.state
	t.mu.RLock()
	schedules := slices.Collect(t.machine.SchedulesAfter(""))
	t.mu.RUnlock()
	for _, s := range schedules {
		if it := buildMoveItem(s, now); it != nil {
			items = append(items, it)
		}
		if len(items) == maxFireItems {
			break
		}
	}
	return items
}

// buildMoveItem returns the item that moves a schedule's next run, or nil if the run keeps its
// time. A run is not moved into the past, where the misfire policy could drop it.
func buildMoveItem(s *fsm.Schedule, now int64) *fsmpb.FireItem {
	if s.TimeZone == "" || s.NextFire == 0 || s.DormantSince != 0 {
		return nil
	}
	rule, err := cron.ParseBetween(s.Cron, s.TimeZone, s.StartAt, s.EndAt)
	if err != nil {
		return nil // dueItems reports the rule
	}
	run := plannedRun(s, rule)
	if run == s.NextFire || run <= now || nextFireTime(rule, run-1) != run { // the last test checks the start and end
		return nil
	}
	return &fsmpb.FireItem{
		Schedule: s.Name, SpecVersion: s.Version, FireTime: s.NextFire,
		NextFire: run, NextLocalTime: rule.LocalTime(time.Unix(0, run)), Move: true,
	}
}
