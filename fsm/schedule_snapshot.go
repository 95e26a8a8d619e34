package fsm

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/logcodec"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// scheduleSnapshot is the scheduleTable's part of a Snapshot.
type scheduleSnapshot struct {
	records ordered.Map[string, *Schedule]
}

// snapshot adds the counters to meta, and returns a copy of the records in constant time.
func (x *scheduleTable) snapshot(meta *fsmpb.Meta) scheduleSnapshot {
	meta.LastVersion = x.lastScheduleVersion
	return scheduleSnapshot{ordered.Copy(x.records)}
}

func (s scheduleSnapshot) write(b *snapshotWriter) {
	s.records.Scan(func(_ string, c *Schedule) bool {
		return b.writeRecord(scheduleKind, &fsmpb.Record{Kind: &fsmpb.Record_Schedule{Schedule: encodeSchedule(c)}})
	})
}

// loadMeta restores the counter that scheduleTable.snapshot has added to meta.
func (x *scheduleTable) loadMeta(meta *fsmpb.Meta) { x.lastScheduleVersion = meta.LastVersion }

// load loads the next schedule of a snapshot. The caller must index it.
func (x *scheduleTable) load(r *fsmpb.ScheduleRecord, lastTask uint64) error {
	if r.Misfire > uint32(logcodec.LastMisfire) || r.Overlap > uint32(logcodec.LastOverlap) ||
		r.LastRefusal > uint32(record.LastOutcome) ||
		isRunRecordNewer(r.LastRun) || slices.ContainsFunc(r.History, isRunRecordNewer) {
		return fmt.Errorf("schedule %s: unknown policy or outcome: %w", r.Name, ErrNewer)
	}
	last, _, found := x.records.Max()
	s := decodeSchedule(r)
	switch {
	case (found && last >= s.Name) || s.Name == "" || s.Task == nil,
		s.Version == 0 || s.Version > x.lastScheduleVersion,
		s.Jitter < 0 || len(s.History) > KeepRuns,
		s.StartAt < 0 || s.EndAt < 0 || s.DormantSince < 0 || (s.DormantSince > 0 && s.App == ""),
		s.NextFire < 0 || (s.NextFire > 0 && !s.Planned),
		s.cancelTasksBelowID > lastTask+1,
		x.records.Len() >= 2*MaxSchedules: // fitsSharedLimit lets all owners together have up to twice MaxSchedules.
		return base.ErrInconsistent
	}
	x.records.Set(s.Name, s)
	return nil
}

func encodeSchedule(s *Schedule) *fsmpb.ScheduleRecord {
	r := &fsmpb.ScheduleRecord{
		Name: s.Name, Cron: s.Cron, TimeZone: s.TimeZone, Task: s.Task,
		Misfire: uint32(s.Misfire), MaxMisfires: s.MaxMisfires, Overlap: uint32(s.Overlap), Paused: s.Paused, PausedByRestore: s.PausedByRestore,
		Version: s.Version, Planned: s.Planned, NextFire: s.NextFire, PlanFrom: s.PlanFrom, CaughtUp: s.CaughtUp,
		CreatedAt: s.CreatedAt, UpdatedAt: s.UpdatedAt,
		LastFire: s.LastFire, LastTask: s.LastTask, LastRefusal: uint32(s.LastRefusal),
		FiredTotal: s.FiredTotal, MisfiresTotal: s.MisfiresTotal, OverlapsTotal: s.OverlapsTotal, RefusedTotal: s.RefusedTotal,
		CancelBelow: s.cancelTasksBelowID, Maker: s.Maker, Jitter: s.Jitter,
		App: s.App, Revision: s.Revision, DormantSince: s.DormantSince, StartAt: s.StartAt, EndAt: s.EndAt, RunAtCreate: s.RunAtCreate,
		DeclaredName: s.DeclaredName, InNewestCode: s.InNewestCode, RegularRuns: s.RegularRuns, NextLocalTime: s.NextLocalTime,
	}
	for _, run := range s.History {
		r.History = append(r.History, run.toRecord())
	}
	if s.LastRun.Task != 0 {
		r.LastRun = s.LastRun.toRecord()
	}
	return r
}

func decodeSchedule(r *fsmpb.ScheduleRecord) *Schedule {
	s := &Schedule{
		Name: r.Name, Cron: r.Cron, TimeZone: r.TimeZone, Task: r.Task,
		Misfire: Misfire(r.Misfire), MaxMisfires: r.MaxMisfires, Overlap: Overlap(r.Overlap), Paused: r.Paused, PausedByRestore: r.PausedByRestore,
		Version: r.Version, Planned: r.Planned, NextFire: r.NextFire, PlanFrom: r.PlanFrom, CaughtUp: r.CaughtUp,
		CreatedAt: r.CreatedAt, UpdatedAt: r.UpdatedAt,
		LastFire: r.LastFire, LastTask: r.LastTask, LastRefusal: Outcome(r.LastRefusal),
		FiredTotal: r.FiredTotal, MisfiresTotal: r.MisfiresTotal, OverlapsTotal: r.OverlapsTotal, RefusedTotal: r.RefusedTotal,
		cancelTasksBelowID: r.CancelBelow, Maker: r.Maker, Jitter: r.Jitter, LastRun: decodeRun(r.LastRun),
		App: r.App, Revision: r.Revision, DormantSince: r.DormantSince, StartAt: r.StartAt, EndAt: r.EndAt, RunAtCreate: r.RunAtCreate,
		DeclaredName: r.DeclaredName, InNewestCode: r.InNewestCode, RegularRuns: r.RegularRuns, NextLocalTime: r.NextLocalTime,
	}
	for _, run := range r.History {
		s.History = append(s.History, decodeRun(run))
	}
	return s
}
