package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// taskOrigin holds the information about a new task that its spec does not contain, such as the
// batch, task or schedule that created it.
type taskOrigin struct {
	batch        uint64 // 0 without a batch
	batchFirstID uint64 // id of the batch's first task
	submittedAt  int64  // 0 means now
	// idsInSubmit holds the ids of the tasks of the same submit, by position.
	idsInSubmit []uint64
	// predecessorID is the id of the finished task if the new task is a follow-up, and the id of
	// the workflow if the new task is a child task. Otherwise it is 0.
	predecessorID    uint64
	predecessorBatch *batchRecord
	// isChildTask means that a workflow, whose id is predecessorID, starts the new task as its
	// child. waitsForGroupLimit means that the child cannot start yet, because its group (fanOut)
	// has reached its concurrency limit.
	isChildTask, waitsForGroupLimit bool
	// sharesWorkflowKeyOrder is set for a child task if a workflow with the same queue and
	// concurrency key waits for it. The child then takes that workflow's place in the key's order,
	// instead of waiting behind it.
	sharesWorkflowKeyOrder bool
	depth                  uint32
	fanOut                 *FanOut
	cancelSignal           string
	schedule               string
	fireTime               int64
	creatorToken           uint64 // number of the token that submitted the task, or 0
	// replacedBy is set if the new task preserves a submit that a debounce overwrites in that task. The
	// submit's request id keeps referring to that task.
	replacedBy uint64
	trigger    *fsmpb.EndingRecord // see RareExtras.Trigger
	// fallbackQueue receives the task if the queue in its spec cannot be created. It may be nil if
	// the caller has already checked that creating that queue will succeed.
	fallbackQueue *queueState

	// clientReleasesRequestIDs is set if the submit has a deadline (Submit.until). After the
	// deadline no copy of the submit can take effect, so the client can safely release its request
	// ids.
	clientReleasesRequestIDs bool
}

// itemID returns the task id of an item of the same submit or batch.
func (o *taskOrigin) itemID(item uint32) uint64 {
	if o.batchFirstID != 0 {
		return o.batchFirstID + uint64(item)
	}
	return o.idsInSubmit[item]
}

// newExtras returns the extras of a new task, which are nil for most tasks. It does not change the
// state.
func (m *Machine) newExtras(spec *fsmpb.TaskSpec, q *queueState, from *taskOrigin) *TaskExtras {
	parents := len(spec.GetAfter()) + len(spec.GetAfterItems())
	blobs := record.BlobsFromSpec(spec)
	plain := blobs == nil && from.batch|from.predecessorID == 0 && from.predecessorBatch == nil && from.schedule == "" &&
		spec.GetDeadline() <= 0 && spec.GetUniqueKey() == "" && spec.GetBroadcast() == nil &&
		!spec.HasCallbacks() && parents+len(spec.GetRequire())+len(spec.GetNeeds()) == 0
	if plain && len(spec.GetLabels())+len(spec.GetTraceparent()) == 0 {
		if x, ok := m.sharedExtrasByConcurrencyKey.ForKey(spec.GetConcurrencyKey()); ok {
			return x
		}
	}
	x := record.PlainExtrasFromSpec(spec)
	if plain {
		return q.internExtras(x)
	}
	x.RareExtras = &RareExtras{
		Require: record.LabelsFromProto(spec.GetRequire()), Needs: record.AmountsFromProto(spec.GetNeeds()),
		UniqueKey: spec.GetUniqueKey(), UntilStart: spec.GetUniqueKey() != "" && spec.GetUniqueUntilStart(),
		UntilResolved: holdsKeyUntilResolved(spec),
		Batch:         from.batch, Follows: from.predecessorID, Called: from.isChildTask, Nested: from.sharesWorkflowKeyOrder, Waiting: from.waitsForGroupLimit,
		Depth: from.depth, FanOut: from.fanOut, CancelSignal: from.cancelSignal, Blobs: blobs,
		Schedule: from.schedule, FireTime: from.fireTime,
		OnSuccess: spec.GetOnSuccess(), OnDead: spec.GetOnDead(), FollowUp: spec.GetFollowUp(), ReplacedBy: from.replacedBy, Trigger: from.trigger,
		Broadcast: record.BroadcastFromSpec(spec.GetBroadcast()),
	}
	if parents > 0 {
		x.AfterRun = spec.GetAfterRun()
		x.After = m.resolveParents(spec, from)
	}
	if from.predecessorBatch != nil {
		x.FollowsBatch = from.predecessorBatch.id
	}
	if m.atLevel(feature.Workflows) {
		x.ReadsInputs = parents > 0 || x.FollowsBatch != 0 || (x.Follows != 0 && !x.Called)
		x.FollowUpBytes = int32(m.followUpBytes(spec))
		if b := from.predecessorBatch; b != nil {
			x.BatchFirst, x.BatchTotal = b.firstTaskID, uint32(b.taskCount)
		}
		if spec.GetDeadline() > 0 && x.Broadcast == nil {
			x.TimeLimit, x.TimeLimitAt = spec.GetDeadline(), base.AddTime(cmp.Or(from.submittedAt, m.now), spec.GetDeadline())
		}
	}
	return q.internExtras(x)
}
