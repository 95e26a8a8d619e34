package logcodec

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// rejectUnknownFields returns base.ErrNewer if any message in an entry has a field or kind that this version does not
// know. Applying a partly understood command would make this master's state diverge.
func rejectUnknownFields(body *fsmpb.Commands) error {
	if HasUnknownFields(body) {
		return fmt.Errorf("entry body: unknown field: %w", base.ErrNewer)
	}
	for i, c := range body.Commands {
		if err := rejectUnknownInCommand(i, c); err != nil {
			return err
		}
	}
	return nil
}

// rejectUnknownInCommand returns base.ErrNewer if a command has an unknown field or kind, and
// base.ErrCorrupt if it has no kind. i is the command's index, for the error text.
func rejectUnknownInCommand(i int, c *fsmpb.Command) error {
	if HasUnknownFields(c) || (c.Call != nil && HasUnknownFields(c.Call)) || hasUnknownBodyField(c) {
		return fmt.Errorf("command %d: unknown kind or field: %w", i, base.ErrNewer)
	}
	if c.Kind == nil {
		return fmt.Errorf("command %d: no kind: %w", i, base.ErrCorrupt)
	}
	return nil
}

// hasUnknownBodyField reports whether the body of a command, which is the message in its Kind, has
// an unknown field or enum value at any depth.
func hasUnknownBodyField(c *fsmpb.Command) bool {
	switch k := c.Kind.(type) {
	case *fsmpb.Command_Submit:
		return HasUnknownFields(k.Submit) || UnknownInSpecs(k.Submit.Tasks) ||
			(k.Submit.Batch != nil && hasUnknownBatchField(k.Submit.Batch)) ||
			(k.Submit.FanOut != nil && HasUnknownFields(k.Submit.FanOut)) || (k.Submit.Signal != nil && HasUnknownFields(k.Submit.Signal))
	case *fsmpb.Command_Assign:
		return HasUnknownFields(k.Assign)
	case *fsmpb.Command_Complete:
		return HasUnknownFields(k.Complete) || slices.ContainsFunc(k.Complete.Items, func(c *fsmpb.Completion) bool {
			return HasUnknownFields(c) || UnknownInSpecs(c.FollowUp) || AnyHasUnknownFields(c.Signals)
		})
	case *fsmpb.Command_Fail:
		return HasUnknownFields(k.Fail) || slices.ContainsFunc(k.Fail.Items, func(f *fsmpb.Failure) bool {
			return HasUnknownFields(f) || (f.Park != nil && hasUnknownParkField(f.Park)) || (f.Suspend != nil && hasUnknownSuspendField(f.Suspend)) ||
				f.Hold > uint32(HoldKey) || (f.Restart != nil && (HasUnknownFields(f.Restart) || AnyHasUnknownFields(f.Restart.Received)))
		})
	case *fsmpb.Command_Release:
		return HasUnknownFields(k.Release) || slices.ContainsFunc(k.Release.Items, func(h *fsmpb.Handback) bool {
			return HasUnknownFields(h) || h.Reason > uint32(lastHandbackReason)
		})
	case *fsmpb.Command_OpenSession:
		return HasUnknownFields(k.OpenSession) || AnyHasUnknownFields(k.OpenSession.Queues) || AnyHasUnknownFields(k.OpenSession.Has) ||
			slices.ContainsFunc(k.OpenSession.Limits, hasUnknownLimitField)
	case *fsmpb.Command_UpdateSession:
		u := k.UpdateSession
		return HasUnknownFields(u) || AnyHasUnknownFields(u.Queues) || (u.PollHeld != nil && HasUnknownFields(u.PollHeld)) ||
			(u.Stuck != nil && HasUnknownFields(u.Stuck))
	case *fsmpb.Command_SetQueue:
		return HasUnknownFields(k.SetQueue) || hasUnknownSettingsField(k.SetQueue.Settings) ||
			slices.ContainsFunc(k.SetQueue.Unset, isUnknownQueueSettingNumber)
	case *fsmpb.Command_DeleteQueue:
		return HasUnknownFields(k.DeleteQueue)
	case *fsmpb.Command_Cancel:
		return HasUnknownFields(k.Cancel)
	case *fsmpb.Command_Kill:
		return HasUnknownFields(k.Kill)
	case *fsmpb.Command_Retry:
		return HasUnknownFields(k.Retry) || hasUnknownChangeField(k.Retry.Change)
	case *fsmpb.Command_Update:
		return HasUnknownFields(k.Update) || hasUnknownChangeField(k.Update.Change)
	case *fsmpb.Command_Delete:
		return HasUnknownFields(k.Delete)
	case *fsmpb.Command_Sweep:
		return HasUnknownFields(k.Sweep) || k.Sweep.Action > uint32(SweepRetry) || hasUnknownChangeField(k.Sweep.Change) ||
			(k.Sweep.What != nil && (HasUnknownFields(k.Sweep.What) || AnyHasUnknownFields(k.Sweep.What.Labels)))
	case *fsmpb.Command_CloseSession:
		return HasUnknownFields(k.CloseSession)
	case *fsmpb.Command_ExpireSession:
		return HasUnknownFields(k.ExpireSession)
	case *fsmpb.Command_Tick:
		return HasUnknownFields(k.Tick) || k.Tick.Shortage > uint32(lastHoldReason)
	case *fsmpb.Command_SetSchedule:
		return HasUnknownFields(k.SetSchedule) ||
			(k.SetSchedule.Task != nil && UnknownInSpecs([]*fsmpb.TaskSpec{k.SetSchedule.Task})) ||
			k.SetSchedule.Misfire > uint32(LastMisfire) || k.SetSchedule.Overlap > uint32(LastOverlap)
	case *fsmpb.Command_PauseSchedule:
		return HasUnknownFields(k.PauseSchedule)
	case *fsmpb.Command_DeleteSchedule:
		return HasUnknownFields(k.DeleteSchedule)
	case *fsmpb.Command_TriggerSchedule:
		return HasUnknownFields(k.TriggerSchedule)
	case *fsmpb.Command_Fire:
		return HasUnknownFields(k.Fire) || AnyHasUnknownFields(k.Fire.Items)
	case *fsmpb.Command_SetMember:
		return HasUnknownFields(k.SetMember)
	case *fsmpb.Command_RemoveMember:
		return HasUnknownFields(k.RemoveMember)
	case *fsmpb.Command_Finalize:
		return HasUnknownFields(k.Finalize)
	case *fsmpb.Command_SetLock:
		return HasUnknownFields(k.SetLock)
	case *fsmpb.Command_SetArchive:
		return HasUnknownFields(k.SetArchive)
	case *fsmpb.Command_ResumeRestored:
		return HasUnknownFields(k.ResumeRestored)
	case *fsmpb.Command_SetRetention:
		return HasUnknownFields(k.SetRetention)
	case *fsmpb.Command_ForgetRequests:
		return HasUnknownFields(k.ForgetRequests)
	case *fsmpb.Command_SetToken:
		return hasUnknownTokenField(k.SetToken)
	case *fsmpb.Command_RemoveToken:
		return HasUnknownFields(k.RemoveToken)
	case *fsmpb.Command_SetIssuer:
		return hasUnknownIssuerField(k.SetIssuer)
	case *fsmpb.Command_RemoveIssuer:
		return HasUnknownFields(k.RemoveIssuer)
	case *fsmpb.Command_Login:
		return HasUnknownFields(k.Login) || (k.Login.Secret != nil && HasUnknownFields(k.Login.Secret))
	case *fsmpb.Command_Logout:
		return HasUnknownFields(k.Logout)
	case *fsmpb.Command_OpenBatch:
		return HasUnknownFields(k.OpenBatch) || (k.OpenBatch.Batch != nil && hasUnknownBatchField(k.OpenBatch.Batch))
	case *fsmpb.Command_StageBatch:
		return HasUnknownFields(k.StageBatch) || UnknownInSpecs(k.StageBatch.Tasks)
	case *fsmpb.Command_CommitBatch:
		return HasUnknownFields(k.CommitBatch)
	case *fsmpb.Command_CancelBatch:
		return HasUnknownFields(k.CancelBatch)
	case *fsmpb.Command_RetryDead:
		return HasUnknownFields(k.RetryDead)
	case *fsmpb.Command_Checkpoint:
		return HasUnknownFields(k.Checkpoint) || slices.ContainsFunc(k.Checkpoint.Items, func(s *fsmpb.StepDone) bool {
			return HasUnknownFields(s) || slices.ContainsFunc(s.Start, hasUnknownParkField) || hasUnknownDeferralField(s.Deferral) ||
				(s.Handler != nil && HasUnknownFields(s.Handler))
		})
	case *fsmpb.Command_Signal:
		return HasUnknownFields(k.Signal)
	case *fsmpb.Command_DrainWorker:
		return HasUnknownFields(k.DrainWorker)
	case *fsmpb.Command_RemoveWorker:
		return HasUnknownFields(k.RemoveWorker)
	case *fsmpb.Command_SetPush:
		return HasUnknownFields(k.SetPush)
	case *fsmpb.Command_OpenBlob:
		return HasUnknownFields(k.OpenBlob) || (k.OpenBlob.First != nil && HasUnknownFields(k.OpenBlob.First))
	case *fsmpb.Command_WriteBlob:
		return HasUnknownFields(k.WriteBlob)
	case *fsmpb.Command_ReleaseAttachments:
		return HasUnknownFields(k.ReleaseAttachments)
	case *fsmpb.Command_SaveProgress:
		return HasUnknownFields(k.SaveProgress) || AnyHasUnknownFields(k.SaveProgress.Items)
	}
	return hasUnknownVNextField(c)
}

func hasUnknownLimitField(l *fsmpb.KindLimit) bool {
	return HasUnknownFields(l) || (l.Rate != nil && HasUnknownFields(l.Rate))
}

func hasUnknownTokenField(t *fsmpb.SetToken) bool {
	return HasUnknownFields(t) || AnyHasUnknownFields(t.Secrets)
}

func hasUnknownIssuerField(i *fsmpb.Issuer) bool {
	return HasUnknownFields(i) || AnyHasUnknownFields(i.Rules)
}

func hasUnknownChangeField(c *fsmpb.Change) bool { return c != nil && HasUnknownFields(c) }

func hasUnknownParkField(p *fsmpb.Park) bool {
	return HasUnknownFields(p) || p.Kind > uint32(record.LastWaitKind) ||
		(p.Call != nil && UnknownInSpecs([]*fsmpb.TaskSpec{p.Call}))
}

func hasUnknownSuspendField(s *fsmpb.Suspend) bool {
	return HasUnknownFields(s) || slices.ContainsFunc(s.Start, hasUnknownParkField) || slices.ContainsFunc(s.Cancel, hasUnknownParkField) ||
		hasUnknownDeferralField(s.Deferral) || (s.Handler != nil && HasUnknownFields(s.Handler))
}

func hasUnknownDeferralField(d *fsmpb.Deferral) bool {
	return d != nil && (HasUnknownFields(d) || d.Reason > uint32(lastHoldReason))
}

func hasUnknownBroadcastField(s *fsmpb.BroadcastSpec) bool {
	return HasUnknownFields(s) || AnyHasUnknownFields(s.Selector)
}

func hasUnknownSettingsField(s *fsmpb.QueueSettings) bool {
	return s != nil && (HasUnknownFields(s) || s.GetOrdered() > uint32(OrderedStrictly) || s.GetArchive() > uint32(ArchiveNone) ||
		(s.Rate != nil && HasUnknownFields(s.Rate)) ||
		(s.RatePerKey != nil && HasUnknownFields(s.RatePerKey)))
}

// isUnknownQueueSettingNumber reports whether QueueSettings has no field with this number.
func isUnknownQueueSettingNumber(n uint32) bool {
	fields := (*fsmpb.QueueSettings)(nil).ProtoReflect().Descriptor().Fields()
	return fields.ByNumber(protoreflect.FieldNumber(n)) == nil
}

// UnknownInSpecs reports whether submitted tasks, or their callbacks, have an unknown field.
func UnknownInSpecs(specs []*fsmpb.TaskSpec) bool {
	return slices.ContainsFunc(specs, func(s *fsmpb.TaskSpec) bool {
		return HasUnknownFields(s) || AnyHasUnknownFields(s.Require) || AnyHasUnknownFields(s.Needs) ||
			AnyHasUnknownFields(s.Labels) || (s.Broadcast != nil && hasUnknownBroadcastField(s.Broadcast)) ||
			UnknownInSpecs(s.OnSuccess) || UnknownInSpecs(s.OnDead) || UnknownInSpecs(s.FollowUp)
	})
}

func hasUnknownBatchField(b *fsmpb.BatchSpec) bool {
	return HasUnknownFields(b) || UnknownInSpecs(b.FollowUp) || UnknownInSpecs(b.OnSuccess)
}

type protoMessage interface{ ProtoReflect() protoreflect.Message }

// HasUnknownFields reports whether m was decoded with fields that this version does not know. It
// does not check nested messages.
func HasUnknownFields[M protoMessage](m M) bool { return len(m.ProtoReflect().GetUnknown()) != 0 }

// AnyHasUnknownFields reports whether HasUnknownFields is true for any of the messages.
func AnyHasUnknownFields[M protoMessage](ms []M) bool {
	return slices.ContainsFunc(ms, HasUnknownFields)
}
