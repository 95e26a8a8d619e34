package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// batchSnapshot is the batchTable's part of a Snapshot.
type batchSnapshot struct {
	records ordered.Map[uint64, *batchRecord]
}

// snapshot adds the counters to meta, and returns a copy of the records in constant time.
func (x *batchTable) snapshot(meta *fsmpb.Meta) batchSnapshot {
	x.snapshotEpoch++
	meta.LastBatch = x.lastID
	return batchSnapshot{ordered.Copy(x.records)}
}

func (s batchSnapshot) write(b *snapshotWriter) {
	s.records.Scan(func(_ uint64, r *batchRecord) bool {
		return b.writeRecord(batchKind, &fsmpb.Record{Kind: &fsmpb.Record_Batch{Batch: encodeBatch(r)}})
	})
	s.records.Scan(func(_ uint64, r *batchRecord) bool {
		for _, c := range r.chunks {
			b.writeRecord(batchChunkKind, &fsmpb.Record{Kind: &fsmpb.Record_Chunk{Chunk: encodeBatchChunk(r.id, c)}})
		}
		return b.Err == nil
	})
}

// loadMeta restores the counters that batchTable.snapshot has added to meta.
func (x *batchTable) loadMeta(meta *fsmpb.Meta) { x.lastID = meta.LastBatch }

// load loads the next batch of a snapshot, without its chunks. The caller must then call Machine.reindexBatch.
func (x *batchTable) load(r *fsmpb.BatchRecord, lastTask uint64, mayBeEmpty bool) error {
	last, _, _ := x.records.Max()
	_, duplicate := x.byRequest[batchRequestKey{r.Maker, r.RequestId}]
	committed := r.CommittedAt != 0
	end := r.First + r.Total
	switch {
	case r.Id <= last || r.Id > x.lastID || duplicate,
		r.Unpacked > r.Total || end < r.First || r.TouchedAt <= 0,
		committed != (r.First != 0),
		!committed && (r.Unpacked != 0 || r.FinishedAt != 0 || r.CancelledAt != 0),
		committed && ((r.Total == 0 && !mayBeEmpty) || end > lastTask+1 || r.Widest > r.Total),
		r.CancelledAt != 0 && (r.CancelFrom < r.First || r.CancelFrom > end):
		return base.ErrInconsistent
	}
	x.add(decodeBatch(r, x.snapshotEpoch))
	return nil
}

func encodeBatch(b *batchRecord) *fsmpb.BatchRecord {
	return &fsmpb.BatchRecord{
		Id: b.id, Name: b.name, RequestId: b.requestID, ContentDigest: b.digest,
		OpenedAt: b.openedAt, TouchedAt: b.touchedAt, CommittedAt: b.committedAt, FinishedAt: b.finishedAt,
		First: b.firstTaskID, Total: b.taskCount, Unpacked: b.createdCount,
		GoneSucceeded: uint64(b.removedCountByState[Succeeded]), GoneDead: uint64(b.removedCountByState[Dead]), GoneCancelled: uint64(b.removedCountByState[Cancelled]),
		CancelReason: b.cancelReason, CancelledAt: b.cancelledAt, CancelFrom: b.nextTaskIDToCancel,
		FollowUp: b.followUp, OnSuccess: b.onSuccess, Widest: b.parentIndexLimit, Maker: b.creator, KeepsTasks: b.pinsInputs,
		KeepResults: b.resultRetentionPeriod, ResultsReleased: b.resultsReleased,
	}
}

// decodeBatch is the inverse of encodeBatch. It does not restore the chunks, which have separate
// snapshot records.
func decodeBatch(r *fsmpb.BatchRecord, snapshotEpoch uint64) *batchRecord {
	b := &batchRecord{
		snapshotEpoch: snapshotEpoch, id: r.Id, name: r.Name, requestID: r.RequestId, digest: r.ContentDigest,
		openedAt: r.OpenedAt, touchedAt: r.TouchedAt, committedAt: r.CommittedAt, finishedAt: r.FinishedAt,
		firstTaskID: r.First, taskCount: r.Total, createdCount: r.Unpacked,
		cancelReason: r.CancelReason, cancelledAt: r.CancelledAt, nextTaskIDToCancel: r.CancelFrom,
		followUp: r.FollowUp, onSuccess: r.OnSuccess, parentIndexLimit: r.Widest, creator: r.Maker, pinsInputs: r.KeepsTasks,
		resultRetentionPeriod: r.KeepResults, resultsReleased: r.ResultsReleased,
	}
	b.removedCountByState[Succeeded] = int64(r.GoneSucceeded)
	b.removedCountByState[Dead] = int64(r.GoneDead)
	b.removedCountByState[Cancelled] = int64(r.GoneCancelled)
	return b
}

func encodeBatchChunk(batch uint64, c *batchChunk) *fsmpb.ChunkRecord {
	return &fsmpb.ChunkRecord{Batch: batch, Offset: c.offset, Digest: c.digest, Tasks: c.tasks}
}
