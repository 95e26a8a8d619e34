package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file simulates commands that affect more tasks than one log entry may change, so that later
// ticks must continue them. Few seeds have so much work, because the model scans every task and is
// slow.

const (
	largeSeedInterval = 100 // one in this many seeds has a large batch or broadcast
	largeBatchSize    = 4500
	largeChunkSize    = 900
	largeAudienceSize = 4300
)

func (s *swarm) enableLargeWork(seed uint64) {
	s.duration, s.snapshotRate = 12*second, min(s.snapshotRate, 0.01)
	s.bulkRate = 0 // one bulk retry at a time
	s.tokens, s.lengthLimits = false, false
	// Workflows whose changes span several entries are covered by cascades.go instead.
	s.steps = false
	s.largeWorkKind = 1 + int(seed/largeSeedInterval)%(2*len(largeTaskGenerators)+2)
}

// startLargeWork starts the seed's large batch or broadcast, if it has one.
func (env *simEnv) startLargeWork() {
	switch n := env.cfg.largeWorkKind - 1; {
	case n < 0:
	case n/2 < len(largeTaskGenerators):
		env.after(second, func() { env.growLargeBatch(largeTaskGenerators[n/2], n%2 == 0) })
	default:
		env.after(second, env.openManySessions)
	}
}

// largeTaskGenerators are functions that return the i-th task of a large batch.
var largeTaskGenerators = []func(c *client, i int) *fsmpb.TaskSpec{
	// The first generator returns ordinary tasks. They have no request ids or unique keys, because
	// the simulator uses only a few of those.
	func(c *client, i int) *fsmpb.TaskSpec {
		s := c.randomSpec()
		s.RequestId = ""
		s.UniqueKey = ""
		s.UniqueUntilStart = false
		s.Broadcast = nil
		if i > 0 && c.env.cfg.dependencies && c.env.chance(0.1) {
			s.AfterItems = []uint32{c.env.rng.Uint32N(uint32(i))}
		}
		return s
	},
	func(c *client, i int) *fsmpb.TaskSpec { // tasks that all wait for the first
		s := c.followUp()
		if i > 0 {
			s.AfterItems, s.AfterRun = []uint32{0}, i%5 == 0
		}
		return s
	},
	func(c *client, _ int) *fsmpb.TaskSpec { // tasks that become DEAD immediately
		s := c.followUp()
		s.Broadcast = &fsmpb.BroadcastSpec{Selector: []*fsmpb.Label{{Key: "role", Value: "nobody"}}}
		return s
	},
}

// growLargeBatch stages and commits a batch step by step, and finally cancels it. If sweep is set,
// it does so with a bulk cancellation by filter, and otherwise by the batch's id.
func (env *simEnv) growLargeBatch(task func(*client, int) *fsmpb.TaskSpec, sweep bool) {
	var b *fsm.Batch
	for candidate := range env.table.BatchesBefore(0) {
		if candidate.RequestID == "large" {
			b = candidate
		}
	}
	switch {
	case env.faultsOver && (b == nil || b.CommittedAt == 0), b != nil && b.FinishedAt != 0 && (env.bulkRetried || b.Counts[fsm.Dead] == 0 || env.faultsOver):
		return
	case b == nil:
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenBatch{OpenBatch: &fsmpb.OpenBatch{Batch: &fsmpb.BatchSpec{RequestId: "large"}}}}, nil)
	case b.CommittedAt == 0 && b.Total < largeBatchSize:
		stage := &fsmpb.StageBatch{Batch: b.ID, Offset: b.Total, Digest: b.Total}
		for i := range largeChunkSize {
			stage.Tasks = append(stage.Tasks, task(env.clients[0], int(b.Total)+i))
		}
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_StageBatch{StageBatch: stage}}, nil)
	case b.CommittedAt == 0:
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_CommitBatch{CommitBatch: &fsmpb.CommitBatch{Batch: b.ID, Total: b.Total}}}, nil)
		// Sometimes cancel the batch before the records of all its tasks have been created.
		if env.chance(0.3) {
			env.propose(cancelBatchCommand(b, sweep), nil)
		}
	case b.Counts[fsm.Dead] > largeBatchSize/2 && !env.bulkRetried && env.leader.up:
		env.bulkRetried = true
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_RetryDead{RetryDead: new(fsmpb.RetryDead)}}, nil)
	case env.faultsOver || env.chance(0.1):
		env.propose(cancelBatchCommand(b, sweep), nil)
	}
	env.after(1+env.rng.Int64N(100*millisecond), func() { env.growLargeBatch(task, sweep) })
}

// cancelBatchCommand returns a command that cancels all tasks of a batch, either as a sweep or by
// the batch's id.
func cancelBatchCommand(b *fsm.Batch, sweep bool) *fsmpb.Command {
	if sweep {
		return &fsmpb.Command{Kind: &fsmpb.Command_Sweep{Sweep: &fsmpb.Sweep{What: &fsmpb.TaskFilter{Batch: b.ID}}}}
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_CancelBatch{CancelBatch: &fsmpb.CancelBatch{Batch: b.ID}}}
}

// openManySessions opens thousands of idle sessions, then submits a broadcast to all of them.
func (env *simEnv) openManySessions() {
	if _, sessions, _ := env.table.Counts(); sessions >= largeAudienceSize || env.faultsOver {
		env.runLargeBroadcast(0, 3)
		return
	}
	for i := range largeAudienceSize {
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
			Worker: fmt.Sprintf("large-%d", i), Boot: "b", Slots: 1, Ttl: sessionTTL, Pull: true,
			Queues: []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}}, Labels: map[string]string{"role": "large"},
		}}}, nil)
	}
	env.after(100*millisecond, env.openManySessions)
}

// runLargeBroadcast submits the broadcast if id is 0. It then retries the broadcast when it is
// DEAD, and cancels it when it is open again, for actionsLeft actions in total.
func (env *simEnv) runLargeBroadcast(id uint64, actionsLeft int) {
	t, _ := env.table.Task(id)
	switch {
	case id == 0:
		s := &fsmpb.TaskSpec{Queue: "b", RequestId: "large", Broadcast: &fsmpb.BroadcastSpec{
			Selector: []*fsmpb.Label{{Key: "role", Value: "large"}}, Patience: second,
		}}
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{s}}}},
			func(r fsm.Result) { id = r.IDs[0] })
	case t == nil || actionsLeft == 0:
		return
	case t.State == fsm.Dead:
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{id}}}}, nil)
		actionsLeft--
	case t.Generation > 1 && t.State == fsm.Running:
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}}, nil)
		actionsLeft--
	}
	env.after(1+env.rng.Int64N(200*millisecond), func() { env.runLargeBroadcast(id, actionsLeft) })
}
