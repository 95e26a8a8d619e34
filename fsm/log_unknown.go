package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// refuseUnknownFields refuses fields and kinds that this binary does not know: a command that is
// only partly understood would make this master's table differ from the others'. protobuf sets
// unknown fields aside; every message that can occur in an entry is checked for them.
func refuseUnknownFields(body *fsmpb.Commands) error {
	if hasUnknownFields(body) {
		return fmt.Errorf("entry body: unknown field: %w", ErrNewer)
	}
	for i, c := range body.Commands {
		if err := refuseUnknownInCommand(i, c); err != nil {
			return err
		}
	}
	return nil
}

// refuseUnknownInCommand is refuseUnknownFields for the i-th command.
func refuseUnknownInCommand(i int, c *fsmpb.Command) error {
	if hasUnknownFields(c) || c.Call != nil && hasUnknownFields(c.Call) || unknownInKind(c) {
		return fmt.Errorf("command %d: unknown kind or field: %w", i, ErrNewer)
	}
	if c.Kind == nil {
		return fmt.Errorf("command %d: no kind: %w", i, ErrCorrupt)
	}
	return nil
}

// unknownInKind reports whether the command's own message, or one inside it,
// holds an unknown field.
func unknownInKind(c *fsmpb.Command) bool {
	switch k := c.Kind.(type) {
	case *fsmpb.Command_Submit:
		return hasUnknownFields(k.Submit) || unknownInSpecs(k.Submit.Tasks) || k.Submit.Batch != nil && unknownInBatch(k.Submit.Batch) ||
			k.Submit.FanOut != nil && hasUnknownFields(k.Submit.FanOut) || k.Submit.Signal != nil && hasUnknownFields(k.Submit.Signal)
	case *fsmpb.Command_Assign:
		return hasUnknownFields(k.Assign)
	case *fsmpb.Command_Complete:
		return hasUnknownFields(k.Complete) || slices.ContainsFunc(k.Complete.Items, func(c *fsmpb.Completion) bool {
			return hasUnknownFields(c) || unknownInSpecs(c.FollowUp) || anyHasUnknownFields(c.Signals)
		})
	case *fsmpb.Command_Fail:
		return hasUnknownFields(k.Fail) || slices.ContainsFunc(k.Fail.Items, func(f *fsmpb.Failure) bool {
			return hasUnknownFields(f) || f.Park != nil && unknownInPark(f.Park) || f.Suspend != nil && unknownInSuspend(f.Suspend) ||
				f.Restart != nil && (hasUnknownFields(f.Restart) || anyHasUnknownFields(f.Restart.Received))
		})
	case *fsmpb.Command_Release:
		return hasUnknownFields(k.Release) || slices.ContainsFunc(k.Release.Items, func(h *fsmpb.Handback) bool {
			return hasUnknownFields(h) || h.Reason > uint32(lastHandback)
		})
	case *fsmpb.Command_OpenSession:
		return hasUnknownFields(k.OpenSession) || anyHasUnknownFields(k.OpenSession.Queues) || anyHasUnknownFields(k.OpenSession.Has)
	case *fsmpb.Command_UpdateSession:
		u := k.UpdateSession
		return hasUnknownFields(u) || anyHasUnknownFields(u.Queues) || u.PollHeld != nil && hasUnknownFields(u.PollHeld) ||
			u.Stuck != nil && hasUnknownFields(u.Stuck)
	case *fsmpb.Command_SetQueue:
		return hasUnknownFields(k.SetQueue) || unknownInSettings(k.SetQueue.Settings) || slices.ContainsFunc(k.SetQueue.Unset, unknownSetting)
	case *fsmpb.Command_DeleteQueue:
		return hasUnknownFields(k.DeleteQueue)
	case *fsmpb.Command_Cancel:
		return hasUnknownFields(k.Cancel)
	case *fsmpb.Command_Kill:
		return hasUnknownFields(k.Kill)
	case *fsmpb.Command_Retry:
		return hasUnknownFields(k.Retry) || unknownInChange(k.Retry.Change)
	case *fsmpb.Command_Update:
		return hasUnknownFields(k.Update) || unknownInChange(k.Update.Change)
	case *fsmpb.Command_Delete:
		return hasUnknownFields(k.Delete)
	case *fsmpb.Command_Sweep:
		return hasUnknownFields(k.Sweep) || k.Sweep.Action > uint32(SweepRetry) || unknownInChange(k.Sweep.Change) ||
			k.Sweep.What != nil && (hasUnknownFields(k.Sweep.What) || anyHasUnknownFields(k.Sweep.What.Labels))
	case *fsmpb.Command_CloseSession:
		return hasUnknownFields(k.CloseSession)
	case *fsmpb.Command_ExpireSession:
		return hasUnknownFields(k.ExpireSession)
	case *fsmpb.Command_Tick:
		return hasUnknownFields(k.Tick) || k.Tick.Shortage > uint32(lastHoldReason)
	case *fsmpb.Command_SetSchedule:
		return hasUnknownFields(k.SetSchedule) || k.SetSchedule.Task != nil && unknownInSpecs([]*fsmpb.TaskSpec{k.SetSchedule.Task}) ||
			k.SetSchedule.Misfire > uint32(lastMisfire) || k.SetSchedule.Overlap > uint32(lastOverlap)
	case *fsmpb.Command_PauseSchedule:
		return hasUnknownFields(k.PauseSchedule)
	case *fsmpb.Command_DeleteSchedule:
		return hasUnknownFields(k.DeleteSchedule)
	case *fsmpb.Command_TriggerSchedule:
		return hasUnknownFields(k.TriggerSchedule)
	case *fsmpb.Command_Fire:
		return hasUnknownFields(k.Fire) || anyHasUnknownFields(k.Fire.Items)
	case *fsmpb.Command_SetMember:
		return hasUnknownFields(k.SetMember)
	case *fsmpb.Command_RemoveMember:
		return hasUnknownFields(k.RemoveMember)
	case *fsmpb.Command_Finalize:
		return hasUnknownFields(k.Finalize)
	case *fsmpb.Command_SetLock:
		return hasUnknownFields(k.SetLock)
	case *fsmpb.Command_SetArchive:
		return hasUnknownFields(k.SetArchive)
	case *fsmpb.Command_SetRetention:
		return hasUnknownFields(k.SetRetention)
	case *fsmpb.Command_ForgetRequests:
		return hasUnknownFields(k.ForgetRequests)
	case *fsmpb.Command_SetToken:
		return unknownInToken(k.SetToken)
	case *fsmpb.Command_RemoveToken:
		return hasUnknownFields(k.RemoveToken)
	case *fsmpb.Command_SetIssuer:
		return unknownInIssuer(k.SetIssuer)
	case *fsmpb.Command_RemoveIssuer:
		return hasUnknownFields(k.RemoveIssuer)
	case *fsmpb.Command_Login:
		return hasUnknownFields(k.Login) || k.Login.Secret != nil && hasUnknownFields(k.Login.Secret)
	case *fsmpb.Command_Logout:
		return hasUnknownFields(k.Logout)
	case *fsmpb.Command_OpenBatch:
		return hasUnknownFields(k.OpenBatch) || k.OpenBatch.Batch != nil && unknownInBatch(k.OpenBatch.Batch)
	case *fsmpb.Command_StageBatch:
		return hasUnknownFields(k.StageBatch) || unknownInSpecs(k.StageBatch.Tasks)
	case *fsmpb.Command_CommitBatch:
		return hasUnknownFields(k.CommitBatch)
	case *fsmpb.Command_CancelBatch:
		return hasUnknownFields(k.CancelBatch)
	case *fsmpb.Command_RetryDead:
		return hasUnknownFields(k.RetryDead)
	case *fsmpb.Command_Checkpoint:
		return hasUnknownFields(k.Checkpoint) || slices.ContainsFunc(k.Checkpoint.Items, func(s *fsmpb.StepDone) bool {
			return hasUnknownFields(s) || slices.ContainsFunc(s.Start, unknownInPark) || unknownInDeferral(s.Deferral) ||
				(s.Handler != nil && hasUnknownFields(s.Handler))
		})
	case *fsmpb.Command_Signal:
		return hasUnknownFields(k.Signal)
	case *fsmpb.Command_DrainWorker:
		return hasUnknownFields(k.DrainWorker)
	case *fsmpb.Command_RemoveWorker:
		return hasUnknownFields(k.RemoveWorker)
	case *fsmpb.Command_SetPush:
		return hasUnknownFields(k.SetPush)
	case *fsmpb.Command_OpenBlob:
		return hasUnknownFields(k.OpenBlob) || k.OpenBlob.First != nil && hasUnknownFields(k.OpenBlob.First)
	case *fsmpb.Command_WriteBlob:
		return hasUnknownFields(k.WriteBlob)
	case *fsmpb.Command_ReleaseAttachments:
		return hasUnknownFields(k.ReleaseAttachments)
	}
	return unknownInNext(c)
}

func unknownInToken(t *fsmpb.SetToken) bool {
	return hasUnknownFields(t) || anyHasUnknownFields(t.Secrets)
}

func unknownInIssuer(i *fsmpb.Issuer) bool {
	return hasUnknownFields(i) || anyHasUnknownFields(i.Rules)
}

func unknownInChange(c *fsmpb.Change) bool { return c != nil && hasUnknownFields(c) }

func unknownInPark(p *fsmpb.Park) bool {
	return hasUnknownFields(p) || p.Kind > uint32(record.LastStepKind) || p.Call != nil && unknownInSpecs([]*fsmpb.TaskSpec{p.Call})
}

func unknownInSuspend(s *fsmpb.Suspend) bool {
	return hasUnknownFields(s) || slices.ContainsFunc(s.Start, unknownInPark) || slices.ContainsFunc(s.Cancel, unknownInPark) ||
		unknownInDeferral(s.Deferral) || (s.Handler != nil && hasUnknownFields(s.Handler))
}

func unknownInDeferral(d *fsmpb.Deferral) bool {
	return d != nil && (hasUnknownFields(d) || d.Reason > uint32(lastHoldReason))
}

func unknownInBroadcast(s *fsmpb.BroadcastSpec) bool {
	return hasUnknownFields(s) || anyHasUnknownFields(s.Selector)
}

func unknownInSettings(s *fsmpb.QueueSettings) bool {
	return s != nil && (hasUnknownFields(s) || s.GetOrdered() > uint32(OrderedStrictly) || s.GetArchive() > uint32(ArchiveNone) ||
		s.Rate != nil && hasUnknownFields(s.Rate) ||
		s.RatePerKey != nil && hasUnknownFields(s.RatePerKey))
}

// unknownSetting reports whether a queue's settings have no field of that number.
func unknownSetting(n uint32) bool {
	fields := (*fsmpb.QueueSettings)(nil).ProtoReflect().Descriptor().Fields()
	return fields.ByNumber(protoreflect.FieldNumber(n)) == nil
}

// unknownInSpecs also checks the specs inside specs.
func unknownInSpecs(specs []*fsmpb.TaskSpec) bool {
	return slices.ContainsFunc(specs, func(s *fsmpb.TaskSpec) bool {
		return hasUnknownFields(s) || anyHasUnknownFields(s.Require) || anyHasUnknownFields(s.Needs) || anyHasUnknownFields(s.Labels) || s.Broadcast != nil && unknownInBroadcast(s.Broadcast) || unknownInSpecs(s.OnSuccess) || unknownInSpecs(s.OnDead)
	})
}

func unknownInBatch(b *fsmpb.BatchSpec) bool {
	return hasUnknownFields(b) || unknownInSpecs(b.FollowUp) || unknownInSpecs(b.OnSuccess)
}

type message interface{ ProtoReflect() protoreflect.Message }

func hasUnknownFields[M message](m M) bool { return len(m.ProtoReflect().GetUnknown()) != 0 }

func anyHasUnknownFields[M message](ms []M) bool {
	return slices.ContainsFunc(ms, hasUnknownFields)
}
