package sim

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/verify/model"
)

// ToModelResult converts a result of the state machine for comparison with the model's.
func ToModelResult(r *fsm.Result) model.Result {
	out := model.Result{Outcome: r.Outcome.String(), IDs: r.IDs, Aborts: r.Aborts, Batch: r.Batch, Count: r.Count}
	for _, o := range r.Outcomes {
		out.Outcomes = append(out.Outcomes, o.String())
	}
	for _, t := range r.Tasks {
		out.Got = append(out.Got, model.Grant{Task: t.ID, Fence: t.Fence})
	}
	if r.Session != nil {
		out.Session = r.Session.ID
	}
	return out
}

// toModelTask converts a task of the state machine for comparison with the model's.
func toModelTask(t *fsm.Task) model.Task {
	out := model.Task{
		ID: t.ID, Generation: t.Generation, State: t.State.String(), Queue: t.Queue, Kind: t.Kind, Payload: string(t.Payload), Program: t.Program, Priority: t.Priority,
		Timeout: t.Timeout, MaxAttempts: t.MaxAttempts, BackoffBase: t.BackoffBase, BackoffMax: t.BackoffMax,
		Retain: t.Retain, RequestID: t.RequestID, Submitted: t.SubmittedAt, Eligible: t.EligibleAt, Expires: t.ExpiresAt,
		Finished: t.FinishedAt, Attempts: t.Attempts, Failures: t.Failures, Crashes: t.Crashes, Solo: t.SoloCrashes,
		Fence: t.Fence, Session: t.Session, Worker: t.Worker, Boot: t.Boot, Started: t.StartedAt, Deadline: t.Deadline,
		Alone: t.Solo, Redeemable: t.Redeemable, Stop: t.StopCause.String(), Unconfirmed: t.Unconfirmed,
		Result: t.Result, Error: t.Error, Reason: t.Reason, Maker: t.Maker, ContentType: t.ContentType, SelfFence: t.SelfFence,
		PayloadBlob: t.Blobs().GetPayload(), ResultBlob: t.Blobs().GetResult(), Attachments: t.Blobs().GetAttachments(),
		ProgressFence: t.LastProgress().GetFence(), ProgressDone: t.LastProgress().GetDone(),
	}
	out.Supervised, out.HasDefaultTimeout = t.Supervised, fsm.HasDefaultTimeout(t)
	out.Saga = []string{"", model.SagaOpen, model.SagaCancelled, model.SagaExpired}[t.Saga]
	out.CutOff = t.CutOff
	out.Spared = t.Spared
	if t.AfterKill != 0 {
		out.AfterKill = t.AfterKill.String()
	}
	out.FollowsAttempts = t.Defaults&fsm.UnsetMaxAttempts != 0
	out.FollowsBackoffBase = t.Defaults&fsm.UnsetBackoffBase != 0
	out.FollowsBackoffMax = t.Defaults&fsm.UnsetBackoffMax != 0
	for s := range t.Steps().InReplayOrder(0) {
		out.Steps += model.DescribeStep(uint32(s.Kind), s.Index, s.Name, string(s.Result)+s.Blob, s.Error, s.Sender, s.Fence, s.Task) + model.DescribeReplay(s.Ordinal)
		if s.Verdict == fsm.VerdictAnswered || s.Verdict == fsm.VerdictRejected {
			out.Steps += model.Binding
		}
		if s.Unreceived {
			out.Steps += model.Unreceived
		}
	}
	for w := range t.Steps().Open() {
		out.Steps += model.DescribeWait(uint32(w.Kind), w.Index, w.Name, w.Until, w.Task)
	}
	out.Steps += model.DescribeRound(t.Steps().Round, t.Steps().Parked)
	if t.Extras != nil {
		out.Key, out.ReplacedBy = t.Extras.ConcurrencyKey, t.Extras.ReplacedBy
		out.Unique, out.UntilStart = t.Extras.UniqueKey, t.Extras.UntilStart
		out.UntilResolved, out.HasSuccessor = t.Extras.UntilResolved, t.Extras.HasSuccessor
		if out.Unique != "" {
			out.KeyQueue = t.KeyScope().Queue
		}
		out.Batch = t.Extras.Batch
		out.Follows = t.Extras.Follows
		out.FollowsBatch = t.Extras.FollowsBatch
		out.Waiting, out.LimitAt = t.Extras.Waiting, t.Extras.TimeLimitAt
		out.Schedule, out.FireTime = t.Extras.Schedule, t.Extras.FireTime
		out.Revision, out.Deferred = t.Extras.Revision, t.WaitsForRoom() != nil
		out.GPUs = t.Extras.GPUs.Numbers()
		if b := t.Extras.Broadcast; b != nil {
			out.Until = b.Until
			out.Targets = int(b.Targets)
			out.Acked = int(b.Acked)
			out.Failed = int(b.Failed)
		}
		if x := t.Extras.Target; x != nil {
			out.Of = x.Broadcast
			out.For = x.Worker
			out.Until = x.Until
		}
	}
	return out
}

// toModelSchedule converts a schedule of the state machine for comparison with the model's.
func toModelSchedule(s *fsm.Schedule) model.Schedule {
	var history []model.Run
	for _, run := range s.History {
		history = append(history, toModelRun(run))
	}
	return model.Schedule{
		History: history, LastRun: toModelRun(s.LastRun),
		Version: s.Version, Maker: s.Maker, Paused: s.Paused, Planned: s.Planned, Next: s.NextFire, Local: s.NextLocalTime, From: s.PlanFrom, InARow: s.CaughtUp,
		App: s.App, Revision: s.Revision, DormantSince: s.DormantSince, StartAt: s.StartAt, EndAt: s.EndAt, RunAtCreate: s.RunAtCreate,
		DeclaredName: cmp.Or(s.DeclaredName, s.Name), Overlap: uint32(s.Overlap),
		LastFire: s.LastFire, LastTask: s.LastTask,
		Fired: s.FiredTotal, LeftOut: s.MisfiresTotal, Overlapped: s.OverlapsTotal, Refused: s.RefusedTotal,
	}
}

func toModelRun(r fsm.Run) model.Run {
	out := model.Run{FireTime: r.FireTime, At: r.At, Task: r.Task, Count: r.Count}
	switch {
	case r.Task != 0:
		out.State = r.State.String()
	case r.Skipped == fsm.SkippedMisfire:
		out.Skipped = model.Misfire
	case r.Count > 0:
		out.Skipped = r.Skipped.String()
	}
	return out
}

// toModelSweep converts a sweep of the state machine for comparison with the model's.
func toModelSweep(s *fsm.Sweep) model.Sweep {
	return model.Sweep{
		ID: s.ID, Reason: s.Reason, Started: s.StartedAt, Finished: s.FinishedAt, Matched: s.Matched, Cancelled: s.Cancelled, Ended: s.Ended,
	}
}

// toModelWorker converts a worker of the state machine for comparison with the model's.
func toModelWorker(w *fsm.Worker) model.Worker {
	return model.Worker{Boot: w.Boot, Seen: w.SeenAt, Drained: w.Drained, Token: w.Token}
}

// toModelBatch converts a batch of the state machine for comparison with the model's.
func toModelBatch(b *fsm.Batch) model.Batch {
	out := model.Batch{
		ID: b.ID, Maker: b.Maker, First: b.First, Total: b.Total, Committed: b.CommittedAt, Finished: b.FinishedAt, Cancelled: b.CancelledAt,
		Reason: b.Reason, HoldsResults: b.HoldsResults, Counts: make(map[string]int64),
	}
	for s, n := range b.Counts {
		out.Counts[fsm.State(s).String()] = n
	}
	return out
}
