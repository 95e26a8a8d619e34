package leader

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// workClass determines how admission control treats a command. classifyDemand must declare a class
// for every kind of command.
type workClass uint8

const (
	unclassifiedWork workClass = iota // treated as newWork
	// newWork adds tasks or bytes. It can be rejected, because the caller can retry.
	newWork
	// workerReport is the class of commands in which a worker reports on its attempts. They are
	// never rejected, but the child tasks that they start can be postponed.
	workerReport
	// ongoingUpload is the class of blob uploads by running attempts, and of every chunk after the
	// first of any upload. These commands are held back only when the disk is nearly full.
	ongoingUpload
	// upkeepWork is the class of commands that free space or manage the cluster. They are always
	// admitted. Any records that they add are of a kind whose total number has a fixed limit.
	upkeepWork
)

// commandDemand describes the load that a command puts on the cluster, for admission control.
type commandDemand struct {
	class           workClass
	tasks           int  // tasks to charge to the token's rate limit
	alreadyAdmitted bool // the command continues a call that the rate limit has already admitted
	// chargeAfterApply is set for a bulk command, which is charged to the rate limit after it is
	// applied, because only its result reveals the number of tasks.
	chargeAfterApply bool
}

func classifyDemand(cmd *fsmpb.Command) commandDemand {
	switch k := cmd.GetKind().(type) {
	case *fsmpb.Command_Submit:
		return commandDemand{class: newWork, tasks: countWithCallbacks(k.Submit.GetTasks()) + countBatchCallbacks(k.Submit.GetBatch())}
	case *fsmpb.Command_OpenBatch:
		return commandDemand{class: newWork, tasks: countBatchCallbacks(k.OpenBatch.GetBatch())}
	case *fsmpb.Command_StageBatch:
		return commandDemand{class: newWork, tasks: countWithCallbacks(k.StageBatch.GetTasks()), alreadyAdmitted: true}
	case *fsmpb.Command_TriggerSchedule:
		return commandDemand{class: newWork, tasks: max(len(k.TriggerSchedule.GetFireTimes()), 1)}
	case *fsmpb.Command_SetSchedule:
		if k.SetSchedule.GetRunAtCreate() {
			return commandDemand{class: newWork, tasks: 1}
		}
		return commandDemand{class: upkeepWork}
	// A Fire command is not charged here, because limitToRate charges each schedule to its own
	// token.
	case *fsmpb.Command_Fire:
		return commandDemand{class: newWork}
	case *fsmpb.Command_Signal:
		return commandDemand{class: newWork, tasks: 1}
	case *fsmpb.Command_Retry:
		if k.Retry.GetSettledParents() > 0 {
			return commandDemand{class: upkeepWork}
		}
		return commandDemand{class: newWork, tasks: len(k.Retry.GetTasks())}
	case *fsmpb.Command_Update:
		return commandDemand{class: newWork, tasks: len(k.Update.GetTasks())}
	case *fsmpb.Command_OpenBlob:
		if k.OpenBlob.GetTask() != 0 {
			return commandDemand{class: ongoingUpload}
		}
		return commandDemand{class: newWork}
	case *fsmpb.Command_WriteBlob:
		if len(k.WriteBlob.GetData()) == 0 { // an empty chunk ends the upload
			return commandDemand{class: upkeepWork}
		}
		return commandDemand{class: ongoingUpload}
	case *fsmpb.Command_RetryDead:
		return commandDemand{class: newWork, chargeAfterApply: true}
	case *fsmpb.Command_Sweep:
		if fsm.SweepAction(k.Sweep.GetAction()) == fsm.SweepCancel {
			return commandDemand{class: upkeepWork}
		}
		return commandDemand{class: newWork, chargeAfterApply: true}
	case *fsmpb.Command_Complete, *fsmpb.Command_Fail, *fsmpb.Command_Checkpoint, *fsmpb.Command_Release:
		return commandDemand{class: workerReport}
	// CommitBatch is always admitted, because the batch's tasks are already stored, and they cannot
	// finish until the batch is committed.
	case *fsmpb.Command_CommitBatch,
		*fsmpb.Command_Cancel, *fsmpb.Command_CancelBatch, *fsmpb.Command_Kill, *fsmpb.Command_Delete, *fsmpb.Command_ForgetRequests,
		*fsmpb.Command_Assign, *fsmpb.Command_Tick, *fsmpb.Command_ReleaseAttachments, *fsmpb.Command_SaveProgress,
		*fsmpb.Command_OpenSession, *fsmpb.Command_UpdateSession, *fsmpb.Command_CloseSession, *fsmpb.Command_ExpireSession,
		*fsmpb.Command_DrainWorker, *fsmpb.Command_RemoveWorker, *fsmpb.Command_SetPush,
		*fsmpb.Command_SetQueue, *fsmpb.Command_DeleteQueue, *fsmpb.Command_SetRetention, *fsmpb.Command_SetArchive,
		*fsmpb.Command_PauseSchedule, *fsmpb.Command_DeleteSchedule, *fsmpb.Command_ResumeRestored,
		*fsmpb.Command_SetToken, *fsmpb.Command_RemoveToken, *fsmpb.Command_SetLock,
		*fsmpb.Command_SetIssuer, *fsmpb.Command_RemoveIssuer, *fsmpb.Command_Login, *fsmpb.Command_Logout,
		*fsmpb.Command_SetMember, *fsmpb.Command_RemoveMember, *fsmpb.Command_Finalize:
		return commandDemand{class: upkeepWork}
	}
	return commandDemand{class: unclassifiedWork}
}

// countWithCallbacks counts tasks together with their callbacks, recursively.
func countWithCallbacks(tasks []*fsmpb.TaskSpec) int {
	n := len(tasks)
	for _, t := range tasks {
		if t.HasCallbacks() {
			n += countWithCallbacks(t.Callbacks())
		}
	}
	return n
}

func countBatchCallbacks(b *fsmpb.BatchSpec) int {
	return countWithCallbacks(b.GetFollowUp()) + countWithCallbacks(b.GetOnSuccess())
}
