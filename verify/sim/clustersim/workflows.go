package clustersim

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/verify/checker"
	sdk "github.com/taskraft/taskraft/worker"
)

// workflowSubmitter is the client number, for newSubmitter, of the client that submits workflows.
const workflowSubmitter = 41

// workflowQueues are served only by workers that use the SDK. The second is ordered.
var workflowQueues = []string{"limited", "ordered"}

// runWorkflowLoad submits nested fan-outs to queues whose length limits are too low for them, and
// cancels, retries and moves them. The model replays the log, and all the workflows must finish
// (L1).
func (c *submitter) runWorkflowLoad(ctx context.Context) {
	var ids []uint64
	for !c.faultsOver.Load() && sleep(ctx, c.randomDuration(c.rng, 8*time.Second)) == nil {
		switch {
		case len(ids) > 0 && c.rng.IntN(3) > 0:
			c.cancelRetryOrMoveWorkflow(ctx, ids[len(ids)-1-c.rng.IntN(min(len(ids), 2))])
		// Submit only once the archive is enabled, which shows that the feature level is high
		// enough for workflows.
		case c.hasArchive():
			ids = append(ids, c.submitWorkflow(ctx)...)
		}
	}
}

func (c *submitter) limitQueues(ctx context.Context, tasks uint64) {
	for i, name := range workflowQueues {
		set := &fsmpb.QueueSettings{MaxTasks: &tasks, MaxAttempts: new(uint32(1)), Ordered: new(uint32(i))}
		c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: name, Settings: set}}})
	}
}

func (c *submitter) submitWorkflow(ctx context.Context) []uint64 {
	c.limitQueues(ctx, 1+c.rng.Uint64N(3))
	spec := &fsmpb.TaskSpec{
		Queue: workflowQueues[c.rng.IntN(2)], Kind: "workflow", ConcurrencyKey: "key", RequestId: fmt.Sprintf("%s-%d", c.name, c.seq+1),
		Payload: make([]byte, 1+c.rng.IntN(2)),
	}
	start := nowNanos()
	a, _ := c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}})
	// The task is not recorded as acknowledged, because other callers expect a finished task to
	// stay finished.
	c.journal.recordCall(checker.Op{Client: c.name, Kind: "submit", Request: spec.RequestId, Call: start, Return: nowNanos(), Outcome: checker.Maybe})
	if a.res.Outcome != fsm.Accepted {
		return nil
	}
	return a.res.IDs
}

func (c *submitter) cancelRetryOrMoveWorkflow(ctx context.Context, id uint64) {
	ids, queue := []uint64{id}, workflowQueues[c.rng.IntN(2)]
	commands := []*fsmpb.Command{
		{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}},
		{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: ids}}},
		{Kind: &fsmpb.Command_RetryDead{RetryDead: &fsmpb.RetryDead{Queue: queue}}},
		{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids, Change: &fsmpb.Change{Queue: &queue}}}},
	}
	c.proposeUntilApplied(ctx, commands[c.rng.IntN(len(commands))])
}

// fanOut runs the children of a workflow. The length of its payload is the number of levels below it.
func fanOut(ctx context.Context, t *sdk.Task) error {
	children := make([]*taskraftv1.TaskSpec, 3)
	for i := range children {
		children[i] = &taskraftv1.TaskSpec{Queue: workflowQueues[t.ID%2], Kind: t.Kind, ConcurrencyKey: "key", Payload: t.Payload[1:]}
	}
	_, err := sdk.All(sdk.StartTasks(ctx, "part", children, 2)...).Get(ctx)
	return err
}

// coverWorkflow records the coverage of workflows.
func (j *journal) coverWorkflow(v *fsm.Event) {
	switch t := v.Task; {
	case t.Kind != "workflow" || len(t.Payload) == 0:
	case t.WaitsForRoom() != nil:
		j.env.reached("children deferred")
	case v.Kind == fsm.TaskFinished && t.State == fsm.Succeeded && t.Generation > 1:
		j.env.reached("retried workflow succeeded")
	}
}
