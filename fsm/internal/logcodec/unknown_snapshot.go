package logcodec

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// UnknownInRecord reports whether a snapshot record, or a message inside it, has a field that this version does not
// know.
func UnknownInRecord(r *fsmpb.Record) bool {
	if HasUnknownFields(r) {
		return true
	}
	switch k := r.Kind.(type) {
	case *fsmpb.Record_Meta:
		return HasUnknownFields(k.Meta) || slices.ContainsFunc(k.Meta.DeadRetries, func(r *fsmpb.DeadRetry) bool {
			return HasUnknownFields(r) || (r.What != nil && HasUnknownFields(r.What))
		}) || hasUnknownTokenTableField(k.Meta) || AnyHasUnknownFields(k.Meta.Restores) || AnyHasUnknownFields(k.Meta.Relistings) ||
			AnyHasUnknownFields(k.Meta.StartHolds) || AnyHasUnknownFields(k.Meta.KindBuckets) || hasUnknownArchiveField(k.Meta.Archive)
	case *fsmpb.Record_Member:
		return HasUnknownFields(k.Member) || (k.Member.Member != nil && HasUnknownFields(k.Member.Member))
	case *fsmpb.Record_Queue:
		return HasUnknownFields(k.Queue) || hasUnknownSettingsField(k.Queue.Settings) || AnyHasUnknownFields(k.Queue.Spent) ||
			slices.ContainsFunc(k.Queue.Rounds, func(r *fsmpb.RoundsRecord) bool {
				return HasUnknownFields(r) || AnyHasUnknownFields(r.Turns)
			})
	case *fsmpb.Record_Worker:
		return HasUnknownFields(k.Worker)
	case *fsmpb.Record_Session:
		return HasUnknownFields(k.Session) || AnyHasUnknownFields(k.Session.Queues) || AnyHasUnknownFields(k.Session.Has) ||
			AnyHasUnknownFields(k.Session.StuckHandlers) || slices.ContainsFunc(k.Session.Limits, hasUnknownLimitField) ||
			slices.ContainsFunc(k.Session.StuckNeeds, func(n *fsmpb.StuckNeedsRecord) bool {
				return HasUnknownFields(n) || AnyHasUnknownFields(n.Needs)
			})
	case *fsmpb.Record_Task:
		return HasUnknownFields(k.Task) || AnyHasUnknownFields(k.Task.Ended) || AnyHasUnknownFields(k.Task.Superseded) ||
			UnknownInSpecs(k.Task.OnSuccess) || UnknownInSpecs(k.Task.OnDead) || UnknownInSpecs(k.Task.FollowUp) || UnknownInExtras(k.Task)
	case *fsmpb.Record_Request:
		return HasUnknownFields(k.Request)
	case *fsmpb.Record_Client:
		return HasUnknownFields(k.Client) || AnyHasUnknownFields(k.Client.Calls)
	case *fsmpb.Record_Batch:
		return HasUnknownFields(k.Batch) || UnknownInSpecs(k.Batch.FollowUp) || UnknownInSpecs(k.Batch.OnSuccess)
	case *fsmpb.Record_Chunk:
		return HasUnknownFields(k.Chunk) || UnknownInSpecs(k.Chunk.Tasks)
	case *fsmpb.Record_Release:
		return HasUnknownFields(k.Release)
	case *fsmpb.Record_Schedule:
		return HasUnknownFields(k.Schedule) || (k.Schedule.Task != nil && UnknownInSpecs([]*fsmpb.TaskSpec{k.Schedule.Task}))
	case *fsmpb.Record_Sweep:
		return HasUnknownFields(k.Sweep) || k.Sweep.Action > uint32(SweepRetry) || hasUnknownChangeField(k.Sweep.Change)
	case *fsmpb.Record_Push:
		return HasUnknownFields(k.Push)
	case *fsmpb.Record_Blob:
		return HasUnknownFields(k.Blob)
	case *fsmpb.Record_BlobChunk:
		return HasUnknownFields(k.BlobChunk)
	case *fsmpb.Record_Block:
		return HasUnknownFields(k.Block)
	case *fsmpb.Record_Rows:
		return HasUnknownFields(k.Rows)
	case *fsmpb.Record_Spilled:
		return HasUnknownFields(k.Spilled) || (k.Spilled.Like != nil && HasUnknownFields(k.Spilled.Like))
	case *fsmpb.Record_Group:
		return HasUnknownFields(k.Group)
	case *fsmpb.Record_Grouped:
		return HasUnknownFields(k.Grouped)
	default:
		return false
	}
}

func hasUnknownTokenTableField(r *fsmpb.Meta) bool {
	return AnyHasUnknownFields(r.RemovedTokens) || slices.ContainsFunc(r.Issuers, hasUnknownIssuerField) ||
		slices.ContainsFunc(r.Tokens, func(t *fsmpb.TokenRecord) bool {
			return HasUnknownFields(t) || (t.Token != nil && hasUnknownTokenField(t.Token))
		})
}

// UnknownInExtras reports whether a task in a snapshot has an unknown field in one of its rarely
// used parts (see record.RareExtras), such as its steps or its broadcast settings.
func UnknownInExtras(r *fsmpb.TaskRecord) bool {
	return AnyHasUnknownFields(r.Require) || AnyHasUnknownFields(r.Needs) || hasUnknownStepField(r) ||
		(r.Target != nil && HasUnknownFields(r.Target)) ||
		(r.Blobs != nil && HasUnknownFields(r.Blobs)) ||
		(r.Trigger != nil && HasUnknownFields(r.Trigger)) ||
		(r.LastProgress != nil && HasUnknownFields(r.LastProgress)) ||
		(r.Deferral != nil && (HasUnknownFields(r.Deferral) || hasUnknownDeferralField(r.Deferral.What))) ||
		(r.Broadcast != nil && (HasUnknownFields(r.Broadcast) || (r.Broadcast.Spec != nil && hasUnknownBroadcastField(r.Broadcast.Spec))))
}

// hasUnknownStepField reports whether the steps or waits of a task's record have an unknown field or
// kind.
func hasUnknownStepField(r *fsmpb.TaskRecord) bool {
	unknown := func(w *fsmpb.WaitRecord) bool {
		return w != nil && (HasUnknownFields(w) || w.Kind > uint32(record.LastWaitKind))
	}
	for _, s := range r.Steps {
		if HasUnknownFields(s) || s.Kind > uint32(record.LastStepKind) || s.Verdict > uint32(record.LastVerdict) || unknown(s.Ends) {
			return true
		}
	}
	return unknown(r.Wait) || slices.ContainsFunc(r.MoreWaits, unknown) || (r.Kept != nil && HasUnknownFields(r.Kept))
}

func hasUnknownArchiveField(a *fsmpb.ArchiveRecord) bool {
	return a != nil && (HasUnknownFields(a) || AnyHasUnknownFields(a.Erasures) || AnyHasUnknownFields(a.ValueOwners))
}
