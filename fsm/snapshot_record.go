package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file converts between the protobuf records of a snapshot and the records of the state.

// taskFieldNumber is the field number of Record.task.
const taskFieldNumber = 2

// taskFromProto decodes a task of a snapshot. The task shares options and strings with the queue's
// other tasks.
func taskFromProto(r *fsmpb.TaskRecord, q *queueState) *Task {
	return record.FromProto(r, q.internOptions(record.OptionsFromProto(r, q.rec.name)), q.extrasFromProto(r))
}

func queueToProto(q *queueRecord) *fsmpb.QueueRecord {
	return &fsmpb.QueueRecord{
		Name: q.name, Paused: q.isPaused, Settings: q.settings,
		SubmittedTotal: q.submittedCount, TrimmedTotal: q.removedTaskCount, RateAt: q.tokenBucketFullAt, RateDry: q.nextTokenAt,
		IdleSince: q.idleSince, Deleting: q.deleting, Named: q.isReportedByName,
		TrimmedCount: q.trimmedBy[TrimCount], TrimmedBytes: q.trimmedBy[TrimBytes], TrimmedDeleted: q.trimmedBy[TrimDeleted],
		Rounds: encodeRoundRobins(q.roundRobinByPriority), Spent: encodeKeyBuckets(q.bucketByKey), DeadEvicted: q.deadEvicted, DeadEvictedAt: q.deadEvictedAt,
		Moved: q.tasksMovedInMinusOut, RetentionPaused: q.retentionPaused, ResumeAt: q.resumeAt, PausedByRestore: q.isPausedByRestore,
		PausedAt: q.pausedAt, Hold: holdToProto(q.hold), KeyHold: holdToProto(q.keyHold),
	}
}

func clientToProto(c *clientRecord) *fsmpb.ClientRecord {
	r := &fsmpb.ClientRecord{Client: []byte(c.id), AckedBelow: c.ackedBelow, UsedAt: c.lastCallAt}
	for _, a := range c.calls {
		r.Calls = append(r.Calls, &fsmpb.CallRecord{Seq: a.seq, Digest: a.digest, Outcome: a.outcome})
	}
	return r
}

// flattenPairs returns the keys and values of a map in alternation, as a snapshot stores them.
func flattenPairs(from ordered.Map[uint64, uint64]) (pairs []uint64) {
	for key, value := range from.Scan {
		pairs = append(pairs, key, value)
	}
	return pairs
}

// loadPairs is the inverse of flattenPairs.
func loadPairs(into ordered.Map[uint64, uint64], pairs []uint64) {
	for i := 1; i < len(pairs); i += 2 {
		into.Set(pairs[i-1], pairs[i])
	}
}
