package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// sweepTable holds the bulk operations (sweeps) in progress, and the latest finished ones.
type sweepTable struct {
	records       ordered.Map[uint64, *sweepRecord] // by ID
	lastID        uint64                            // the latest ID that was issued
	snapshotEpoch uint64                            // rises with each snapshot; a record from an earlier epoch is copied before a change

	// The remaining field is an index, which snapshots omit.
	unfinishedIDs []uint64 // the IDs of the bulk operations in progress, ascending
}

func newSweepTable() sweepTable {
	return sweepTable{
		records:       ordered.NewMap[uint64, *sweepRecord](),
		snapshotEpoch: 1,
	}
}

// sweepSnapshot is the sweepTable's part of a Snapshot.
type sweepSnapshot struct {
	records ordered.Map[uint64, *sweepRecord]
}

// snapshot adds the counters to meta, and returns a copy of the records in constant time.
func (x *sweepTable) snapshot(meta *fsmpb.Meta) sweepSnapshot {
	x.snapshotEpoch++
	meta.LastSweep = x.lastID
	return sweepSnapshot{ordered.Copy(x.records)}
}

func (s sweepSnapshot) write(b *snapshotWriter) {
	s.records.Scan(func(_ uint64, r *sweepRecord) bool {
		return b.writeRecord(sweepKind, &fsmpb.Record{Kind: &fsmpb.Record_Sweep{Sweep: sweepToProto(r)}})
	})
}

// loadMeta loads the counters from meta.
func (x *sweepTable) loadMeta(meta *fsmpb.Meta) { x.lastID = meta.LastSweep }

func sweepToProto(r *sweepRecord) *fsmpb.SweepRecord {
	return &fsmpb.SweepRecord{
		Id: r.id, What: r.filter, Reason: r.reason, StartedAt: r.startedAt, FinishedAt: r.finishedAt,
		Matched: r.matchedCount, Cancelled: r.appliedCount, Ended: r.skippedCount, Left: r.remainingTaskIDs.Runs(),
		Action: uint32(r.action), Kill: r.kills, Change: r.change, Dependents: r.retryDependents, Mover: r.requesterToken, Full: r.fullQueues,
	}
}

// load loads one bulk operation from a snapshot. The records must be loaded in the order of their
// IDs.
func (x *sweepTable) load(r *fsmpb.SweepRecord, lastTask uint64) error {
	last, _, _ := x.records.Max()
	remaining, ok := index.IDSetFromRuns(r.Left, lastTask)
	rec := &sweepRecord{
		snapshotEpoch: x.snapshotEpoch, id: r.Id, filter: r.What, reason: r.Reason, startedAt: r.StartedAt, finishedAt: r.FinishedAt,
		matchedCount: r.Matched, appliedCount: r.Cancelled, skippedCount: r.Ended, remainingTaskIDs: remaining,
		action: SweepAction(r.Action), kills: r.Kill, change: r.Change, retryDependents: r.Dependents, requesterToken: r.Mover, fullQueues: r.Full,
	}
	if !ok || r.Id <= last || r.Id > x.lastID || r.Matched != r.Cancelled+r.Ended+uint64(remaining.Len()) ||
		(r.FinishedAt != 0 && remaining.Len() > 0) {
		return base.ErrInconsistent
	}
	x.records.Set(r.Id, rec)
	if r.FinishedAt == 0 {
		x.unfinishedIDs = append(x.unfinishedIDs, r.Id)
	}
	// Up to MaxSweeps small bulk cancellations can be in progress, and as many other bulk
	// operations (see isPrioritySweep).
	const maxActive = 2 * MaxSweeps
	return consistentIf(len(x.unfinishedIDs) <= maxActive && x.records.Len() <= KeepSweeps+maxActive && slices.IsSorted(x.unfinishedIDs))
}

// hasWork reports whether a bulk operation is in progress, which later log entries have to
// continue.
func (x *sweepTable) hasWork() bool { return len(x.unfinishedIDs) > 0 }

// edit returns a sweep's writable record, after copying it if a snapshot shares it.
func (x *sweepTable) edit(id uint64) *sweepRecord {
	rec, _ := x.records.Get(id)
	if rec.snapshotEpoch != x.snapshotEpoch {
		c := *rec
		c.snapshotEpoch = x.snapshotEpoch
		c.remainingTaskIDs = rec.remainingTaskIDs.Clone()
		rec = &c
		x.records.Set(id, rec)
	}
	return rec
}

// finish marks an active sweep as finished, and drops the oldest finished sweeps beyond KeepSweeps.
func (x *sweepTable) finish(rec *sweepRecord, now int64) {
	rec.finishedAt = now
	x.unfinishedIDs = slices.DeleteFunc(x.unfinishedIDs, func(id uint64) bool { return id == rec.id })
	for x.records.Len() > KeepSweeps+len(x.unfinishedIDs) {
		oldest := uint64(0)
		x.records.Scan(func(id uint64, r *sweepRecord) bool {
			oldest = id
			return r.finishedAt == 0
		})
		x.records.Delete(oldest)
	}
}

// pendingCancellation returns the ID of a bulk cancellation that has matched a task but not
// cancelled it yet, or 0. Such a task must not start.
func (x *sweepTable) pendingCancellation(id uint64) (sweep uint64) {
	for _, s := range x.unfinishedIDs {
		if rec, _ := x.records.Get(s); rec.action == SweepCancel && rec.remainingTaskIDs.Has(id) {
			return s
		}
	}
	return 0
}

// removeTask excludes a task that is being retried from the bulk operations in progress, and counts
// it as skipped. They matched the task before the retry, and must not affect its new run.
func (x *sweepTable) removeTask(id uint64) {
	for _, s := range x.unfinishedIDs {
		if rec, _ := x.records.Get(s); rec.remainingTaskIDs.Has(id) {
			rec = x.edit(s)
			rec.remainingTaskIDs.Remove(id)
			rec.skippedCount++
		}
	}
}
