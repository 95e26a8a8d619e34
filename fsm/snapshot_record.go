package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Conversion between the records of a snapshot and those of the table.

// recordTask is the field number of Record.task.
const recordTask = 2

// taskOf decodes a task of a snapshot. It shares options and strings with the queue's other tasks.
func taskOf(r *fsmpb.TaskRecord, q *queueState) *Task {
	return record.FromProto(r, q.internOptions(record.OptionsFromProto(r, q.rec.name)), q.extrasOf(r))
}

func recordOfQueue(q *queueRecord) *fsmpb.QueueRecord {
	return &fsmpb.QueueRecord{
		Name: q.name, Paused: q.paused, Settings: q.settings,
		SubmittedTotal: q.submitted, TrimmedTotal: q.trimmed, RateAt: q.rateAt, RateDry: q.rateDry,
		IdleSince: q.idleSince, Deleting: q.deleting, Named: q.named,
		TrimmedCount: q.trimmedBy[TrimCount], TrimmedBytes: q.trimmedBy[TrimBytes], TrimmedDeleted: q.trimmedBy[TrimDeleted],
		Rounds: recordOfRounds(q.rounds), Spent: recordOfKeyTimes(q.spent), DeadEvicted: q.deadEvicted, DeadEvictedAt: q.deadEvictedAt,
		Moved: q.moved, RetentionPaused: q.retentionPaused,
	}
}

func recordOfSession(s *sessionRecord) *fsmpb.SessionRecord {
	r := &fsmpb.SessionRecord{
		Id: s.ID, Worker: s.Worker, Boot: s.Boot, Labels: s.Labels, Slots: uint32(s.Slots), Ttl: s.TTL,
		Draining: s.Draining, Pull: s.Pull, Beats: s.Beats, Clearing: s.Clearing,
		Host: s.Host, Pid: s.PID, Version: s.Version, OpenedAt: s.OpenedAt,
		AssignedTotal: s.AssignedTotal, PollSeq: s.PollSeq, PollTasks: s.PollTasks,
		CompletedTotal: s.CompletedTotal, FailedTotal: s.FailedTotal, Push: s.Push,
		Ending: s.Ending != CauseNone, EndingCause: uint32(s.Ending),
		Served: s.served, ServedAll: s.servedAll,
		Kinds: s.Kinds, Programs: s.Programs, Steps: s.Steps, Blobs: s.Blobs, Stuck: s.Stuck, Has: record.AmountsToProto(s.Has), MakesRoom: s.MakesRoom, RoomFor: s.RoomFor,
	}
	for _, k := range s.Keeps {
		r.StuckNeeds = append(r.StuckNeeds, &fsmpb.StuckNeedsRecord{Fence: k.Fence, Needs: record.AmountsToProto(k.Needs), Gpus: uint64(k.GPUs)})
	}
	for _, class := range s.Refused {
		r.Refused = append(r.Refused, class.Encode())
	}
	for _, q := range s.Queues {
		r.Queues = append(r.Queues, &fsmpb.QueueWeight{Queue: q.Queue, Weight: q.Weight})
	}
	return r
}

func sessionOf(r *fsmpb.SessionRecord, epoch uint64) *sessionRecord {
	s := &sessionRecord{epoch: epoch, served: r.Served, servedAll: r.ServedAll, Session: Session{
		ID: r.Id, Worker: r.Worker, Boot: r.Boot, Labels: r.Labels, Slots: int(r.Slots), TTL: r.Ttl,
		Draining: r.Draining, Pull: r.Pull, Beats: r.Beats, Clearing: r.Clearing,
		Host: r.Host, PID: r.Pid, Version: r.Version, OpenedAt: r.OpenedAt,
		AssignedTotal: r.AssignedTotal, PollSeq: r.PollSeq, PollTasks: r.PollTasks,
		CompletedTotal: r.CompletedTotal, FailedTotal: r.FailedTotal, Push: r.Push,
		Ending: Cause(r.EndingCause), Queues: make([]QueueWeight, len(r.Queues)),
		Kinds: r.Kinds, Programs: r.Programs, Steps: r.Steps, Blobs: r.Blobs, Stuck: r.Stuck, Has: record.AmountsFromProto(r.Has), MakesRoom: r.MakesRoom, RoomFor: r.RoomFor,
	}}
	for _, k := range r.StuckNeeds {
		s.Keeps = append(s.Keeps, StuckNeeds{k.Fence, record.AmountsFromProto(k.Needs), GPUs(k.Gpus)})
	}
	for _, text := range r.Refused {
		s.Refused = append(s.Refused, record.DecodeClass(text))
	}
	for i, q := range r.Queues {
		s.Queues[i] = QueueWeight{q.Queue, q.Weight}
	}
	return s
}

func recordOfWorker(w *workerRecord) *fsmpb.WorkerRecord {
	return &fsmpb.WorkerRecord{Worker: w.name, Boot: w.boot, RetiredBoots: w.retired, SeenAt: w.seenAt, Drained: w.drained, Token: w.token}
}

func recordOfClient(c *client) *fsmpb.ClientRecord {
	r := &fsmpb.ClientRecord{Client: []byte(c.id), AckedBelow: c.ackedBelow, UsedAt: c.usedAt}
	for _, a := range c.calls {
		r.Calls = append(r.Calls, &fsmpb.CallRecord{Seq: a.seq, Digest: a.digest, Outcome: a.outcome})
	}
	return r
}

func recordOfBatch(b *batchRecord) *fsmpb.BatchRecord {
	return &fsmpb.BatchRecord{
		Id: b.id, Name: b.name, RequestId: b.requestID, ContentDigest: b.digest,
		OpenedAt: b.openedAt, TouchedAt: b.touchedAt, CommittedAt: b.committedAt, FinishedAt: b.finishedAt,
		First: b.first, Total: b.total, Unpacked: b.created,
		GoneSucceeded: uint64(b.trimmed[Succeeded]), GoneDead: uint64(b.trimmed[Dead]), GoneCancelled: uint64(b.trimmed[Cancelled]),
		CancelReason: b.reason, CancelledAt: b.cancelledAt, CancelFrom: b.cancelFrom,
		FollowUp: b.followUp, OnSuccess: b.onSuccess, Widest: b.maxParentItem, Maker: b.maker, KeepsTasks: b.keepsTasks,
		KeepResults: b.keepResults, ResultsReleased: b.resultsReleased,
	}
}

// batchOf is the inverse; chunks have records of their own.
func batchOf(r *fsmpb.BatchRecord, epoch uint64) *batchRecord {
	b := &batchRecord{
		epoch: epoch, id: r.Id, name: r.Name, requestID: r.RequestId, digest: r.ContentDigest,
		openedAt: r.OpenedAt, touchedAt: r.TouchedAt, committedAt: r.CommittedAt, finishedAt: r.FinishedAt,
		first: r.First, total: r.Total, created: r.Unpacked,
		reason: r.CancelReason, cancelledAt: r.CancelledAt, cancelFrom: r.CancelFrom,
		followUp: r.FollowUp, onSuccess: r.OnSuccess, maxParentItem: r.Widest, maker: r.Maker, keepsTasks: r.KeepsTasks,
		keepResults: r.KeepResults, resultsReleased: r.ResultsReleased,
	}
	b.trimmed[Succeeded], b.trimmed[Dead], b.trimmed[Cancelled] = int64(r.GoneSucceeded), int64(r.GoneDead), int64(r.GoneCancelled)
	return b
}

func recordOfChunk(batch uint64, c *chunk) *fsmpb.ChunkRecord {
	return &fsmpb.ChunkRecord{Batch: batch, Offset: c.offset, Digest: c.digest, Tasks: c.tasks}
}

func recordOfRelease(parent uint64, r *parentEnd) *fsmpb.ReleaseRecord {
	return &fsmpb.ReleaseRecord{Parent: parent, Generation: r.generation, State: uint32(r.state), After: r.after, Last: r.last}
}

func recordOfSchedule(s *Schedule) *fsmpb.ScheduleRecord {
	r := &fsmpb.ScheduleRecord{
		Name: s.Name, Cron: s.Cron, TimeZone: s.TimeZone, Task: s.Task,
		Misfire: uint32(s.Misfire), MaxMisfires: s.MaxMisfires, Overlap: uint32(s.Overlap), Paused: s.Paused,
		Version: s.Version, Planned: s.Planned, NextFire: s.NextFire, PlanFrom: s.PlanFrom, CaughtUp: s.CaughtUp,
		CreatedAt: s.CreatedAt, UpdatedAt: s.UpdatedAt,
		LastFire: s.LastFire, LastTask: s.LastTask, LastRefusal: uint32(s.LastRefusal),
		FiredTotal: s.FiredTotal, MisfiresTotal: s.MisfiresTotal, OverlapsTotal: s.OverlapsTotal, RefusedTotal: s.RefusedTotal,
		CancelBelow: s.cancelBelow, Maker: s.Maker, Jitter: s.Jitter,
	}
	for _, run := range s.History {
		r.History = append(r.History, run.record())
	}
	if s.LastRun.Task != 0 {
		r.LastRun = s.LastRun.record()
	}
	return r
}

func scheduleOf(r *fsmpb.ScheduleRecord) *Schedule {
	s := &Schedule{
		Name: r.Name, Cron: r.Cron, TimeZone: r.TimeZone, Task: r.Task,
		Misfire: Misfire(r.Misfire), MaxMisfires: r.MaxMisfires, Overlap: Overlap(r.Overlap), Paused: r.Paused,
		Version: r.Version, Planned: r.Planned, NextFire: r.NextFire, PlanFrom: r.PlanFrom, CaughtUp: r.CaughtUp,
		CreatedAt: r.CreatedAt, UpdatedAt: r.UpdatedAt,
		LastFire: r.LastFire, LastTask: r.LastTask, LastRefusal: Outcome(r.LastRefusal),
		FiredTotal: r.FiredTotal, MisfiresTotal: r.MisfiresTotal, OverlapsTotal: r.OverlapsTotal, RefusedTotal: r.RefusedTotal,
		cancelBelow: r.CancelBelow, Maker: r.Maker, Jitter: r.Jitter, LastRun: runOf(r.LastRun),
	}
	for _, run := range r.History {
		s.History = append(s.History, runOf(run))
	}
	return s
}
