package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Conversion between the records of a snapshot and those of the table.

// recordTask is the field number of Record.task.
const recordTask = 2

// nextTask appends only the fields of a fsmpb.TaskRecord that differ from the record before.
func (e *encoder) nextTask(t, last *Task) {
	e.Blob(6, t.Payload)
	if t.SubmittedAt != last.SubmittedAt {
		e.Number(9, uint64(t.SubmittedAt))
	}
	e.Bool(111, true)
}

// task appends the fields of a fsmpb.TaskRecord.
func (e *encoder) task(t *Task) {
	e.Number(1, t.ID)
	e.Number(2, uint64(t.Generation))
	e.Number(3, uint64(t.State))
	e.Text(4, t.Queue)
	e.Text(5, t.Kind)
	if t.target() == nil { // else its broadcast has it
		e.Blob(6, t.Payload)
	}
	e.Text(7, t.ContentType)
	e.Number(8, protowire.EncodeZigZag(int64(t.Priority)))
	e.Number(9, uint64(t.SubmittedAt))
	e.Number(10, uint64(t.EligibleAt))
	e.Number(11, uint64(t.ExpiresAt))
	e.Number(12, uint64(t.Timeout))
	e.Number(13, uint64(t.MaxAttempts))
	e.Number(14, uint64(t.BackoffBase))
	e.Number(15, uint64(t.BackoffMax))
	e.Number(16, uint64(t.Retain))
	e.Text(17, t.RequestID)
	e.Number(18, uint64(t.Attempts))
	e.Number(19, uint64(t.Failures))
	e.Number(20, uint64(t.Crashes))
	e.Number(21, uint64(t.SoloCrashes))
	e.Number(22, t.Fence)
	e.Number(23, t.Session)
	e.Text(24, t.Worker)
	e.Text(25, t.Boot)
	e.Number(26, uint64(t.StartedAt))
	e.Number(27, uint64(t.Deadline))
	e.Bool(28, t.Solo)
	e.Bool(29, t.Redeemable)
	e.Number(30, uint64(t.StopCause))
	e.Number(31, uint64(t.FinishedAt))
	e.Blob(32, t.Result)
	e.Text(33, t.ResultContentType)
	e.Text(34, t.Error)
	e.Text(35, t.Reason)
	for i := range t.Ended {
		start := e.Open(36)
		e.ended(&t.Ended[i])
		e.Close(start)
	}
	if t.Extras == nil || t.Extras.isOnlyKey() {
		e.Text(41, t.concurrencyKey())
	} else {
		e.Message(t.Extras.record()) // 37 to 102
	}
	e.Bool(110, t.SelfFence)
	e.laterOptions(t.Options)
	if t.Extras != nil && t.Extras.Steps != nil {
		e.Message(t.Extras.Steps.record()) // 120 to 125
	}
}

// ended appends the fields of a fsmpb.EndedFence.
func (e *encoder) ended(a *EndedAttempt) {
	e.Number(1, a.Fence)
	e.Text(2, a.Worker)
	e.Text(3, a.Boot)
	e.Number(4, uint64(a.Cause))
	e.Number(5, uint64(a.Verb))
	e.Fixed(6, a.Digest)
	e.Number(7, uint64(a.At))
	e.Text(8, a.Error)
	e.Number(9, uint64(a.StartedAt))
}

// taskOf is the inverse of encoder.task; strings are shared with the queue's other tasks.
func taskOf(r *fsmpb.TaskRecord, q *queueState) *Task {
	t := &Task{
		ID: r.Id, Generation: r.Generation, State: State(r.State),
		Options: q.internOptions(recordedOptions(r, q.rec.name)),
		Attempt: &noAttempt, ResultFields: &noResultFields,
		Payload: r.Payload, RequestID: r.RequestId, Extras: q.extrasOf(r),
		SubmittedAt: r.SubmittedAt, EligibleAt: r.EligibleAt, ExpiresAt: r.ExpiresAt, FinishedAt: r.FinishedAt,
		Attempts: r.Attempts, Failures: r.Failures, Crashes: r.Crashes, SoloCrashes: r.SoloCrashes,
	}
	if len(r.Result)+len(r.ResultContentType)+len(r.Error)+len(r.Reason) > 0 {
		t.ResultFields = &ResultFields{Result: r.Result, ResultContentType: r.ResultContentType, Error: r.Error, Reason: r.Reason}
	}
	a := Attempt{
		Fence: r.Fence, Session: r.Session, Worker: r.Worker, Boot: r.Boot,
		StartedAt: r.StartedAt, Deadline: r.Deadline, Solo: r.Solo, Redeemable: r.Redeemable,
		StopCause: Cause(r.StopCause), SelfFence: r.SelfFence,
	}
	if a != noAttempt {
		t.Attempt = &a
	}
	if len(r.Ended) > 0 {
		t.Ended = make([]EndedAttempt, len(r.Ended))
	}
	for i, e := range r.Ended {
		t.Ended[i] = EndedAttempt{
			Fence: e.Fence, Worker: e.Worker, Boot: e.Boot, Cause: Cause(e.Cause),
			Verb: Verb(e.Verb), Digest: e.Digest, At: e.At, Error: e.Error, StartedAt: e.StartedAt,
		}
	}
	return t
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
		Kinds: s.Kinds, Programs: s.Programs, Steps: s.Steps, Blobs: s.Blobs, Stuck: s.Stuck, Has: recordOfAmounts(s.Has), MakesRoom: s.MakesRoom, RoomFor: s.RoomFor,
	}
	for _, k := range s.Keeps {
		r.StuckNeeds = append(r.StuckNeeds, &fsmpb.StuckNeedsRecord{Fence: k.Fence, Needs: recordOfAmounts(k.Needs), Gpus: uint64(k.GPUs)})
	}
	for _, class := range s.Refused {
		r.Refused = append(r.Refused, class.record())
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
		Kinds: r.Kinds, Programs: r.Programs, Steps: r.Steps, Blobs: r.Blobs, Stuck: r.Stuck, Has: amountsOf(r.Has), MakesRoom: r.MakesRoom, RoomFor: r.RoomFor,
	}}
	for _, k := range r.StuckNeeds {
		s.Keeps = append(s.Keeps, StuckNeeds{k.Fence, amountsOf(k.Needs), GPUs(k.Gpus)})
	}
	for _, text := range r.Refused {
		s.Refused = append(s.Refused, classIn(text))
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
