package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// batchCommand returns a random command for batches. It is a complete batch or any step of a staged
// batch, sometimes out of order.
func (c *client) batchCommand() *fsmpb.Command {
	env := c.env
	id := c.randomBatchID()
	if env.hasFeature(feature.Output) && env.chance(0.05) {
		return &fsmpb.Command{Kind: &fsmpb.Command_ForgetRequests{ForgetRequests: &fsmpb.ForgetRequests{BatchRequests: []uint64{id}, BatchResults: []uint64{id - id%2}}}}
	}
	have := env.table.Batch(id)
	if have == nil {
		have = new(fsm.Batch)
	}
	switch p := env.rng.Float64(); {
	case p < 0.4:
		s := &fsmpb.Submit{Batch: c.batchSpec("whole"), Tasks: c.batchTasks()}
		s.Batch.ContentDigest = uint64(env.rng.IntN(2))
		return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: s}}
	case p < 0.5:
		return &fsmpb.Command{Kind: &fsmpb.Command_OpenBatch{OpenBatch: &fsmpb.OpenBatch{Batch: c.batchSpec("staged")}}}
	case p < 0.75:
		stage := &fsmpb.StageBatch{Batch: id, Offset: have.Total, Tasks: c.batchTasks()}
		if env.chance(0.3) {
			stage.Offset = 0
		}
		c.parents = nil
		for _, s := range stage.Tasks {
			c.parents = append(c.parents, s.After...)
		}
		if len(stage.Tasks) == 0 { // no client sends an empty chunk
			stage.Tasks = []*fsmpb.TaskSpec{c.followUp()}
		}
		stage.Digest = stage.Offset + uint64(len(stage.Tasks))
		return &fsmpb.Command{Kind: &fsmpb.Command_StageBatch{StageBatch: stage}}
	case p < 0.9:
		commit := &fsmpb.CommitBatch{Batch: id, Total: have.Total, ContentDigest: uint64(env.rng.IntN(2))}
		if env.chance(0.1) {
			commit.Total++
		}
		return &fsmpb.Command{Kind: &fsmpb.Command_CommitBatch{CommitBatch: commit}}
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_CancelBatch{CancelBatch: &fsmpb.CancelBatch{Batch: id, Reason: []string{"", "enough"}[env.rng.IntN(2)]}}}
}

// batchSpec returns a random batch. Its request id, if it has one, comes from a small set, so that
// different batches often have the same id.
func (c *client) batchSpec(kind string) *fsmpb.BatchSpec {
	s := &fsmpb.BatchSpec{Name: kind}
	if c.env.chance(0.5) {
		s.RequestId = fmt.Sprintf("%s-%d", kind, c.env.rng.IntN(6))
	}
	if c.env.chance(0.4) {
		s.FollowUp = []*fsmpb.TaskSpec{c.followUp()}
	}
	if c.env.chance(0.4) {
		s.OnSuccess = []*fsmpb.TaskSpec{c.followUp()}
	}
	if c.env.hasFeature(feature.Output) && c.env.chance(0.3) {
		s.KeepResults = int64(1+c.env.rng.IntN(20)) * second
	}
	return s
}

// batchTasks returns random tasks for a batch. They have no request ids, and few have unique keys.
func (c *client) batchTasks() (specs []*fsmpb.TaskSpec) {
	for range c.env.rng.IntN(5) {
		s := c.randomSpec()
		s.RequestId = ""
		if c.env.chance(0.7) {
			s.UniqueKey, s.UniqueUntilStart = "", false
		}
		specs = append(specs, s)
	}
	c.addDependencies(specs)
	return specs
}

// followUp returns a simple task for use as a follow-up.
func (c *client) followUp() *fsmpb.TaskSpec {
	return &fsmpb.TaskSpec{Queue: c.randomQueue(), Kind: "k"}
}

// randomBatchID usually returns the newest open batch. Otherwise it returns a recent batch, or one
// that does not exist.
func (c *client) randomBatchID() uint64 {
	newest, open := uint64(0), uint64(0)
	for b := range c.env.table.BatchesBefore(0) {
		newest = max(newest, b.ID)
		if b.CommittedAt == 0 {
			open = b.ID
			break
		}
	}
	switch p := c.env.rng.Float64(); {
	case p < 0.05:
		return newest + 1
	case p < 0.7 && open != 0:
		return open
	}
	return max(1, newest-min(newest, c.env.rng.Uint64N(4)))
}

// compareBatches compares every batch and its counts with the model (S16).
func (env *simEnv) compareBatches() {
	ids := env.model.Batches()
	for b := range env.table.BatchesBefore(0) {
		n := len(ids)
		if n == 0 || ids[n-1] != b.ID {
			failf("entry %d: batch %d, the model has %v", env.index, b.ID, ids)
		}
		ids = ids[:n-1]
		if diff := model.DiffBatch(toModelBatch(b), env.model.Batch(b.ID)); diff != "" {
			failf("entry %d: batch %d: %s (S16)", env.index, b.ID, diff)
		}
	}
	if len(ids) > 0 {
		failf("entry %d: no batches %v, which the model has", env.index, ids)
	}
}

// coverBatch records the coverage of batches and follow-ups.
func (env *simEnv) coverBatch(e fsm.Event) {
	switch {
	case e.Kind == fsm.BatchFinished:
		env.cover["batch finished"]++
		if b := env.table.Batch(e.Batch); b != nil && b.Total == 0 {
			env.cover["empty batch finished"]++
		}
	case e.Kind == fsm.TaskSubmitted && e.Task.Extras != nil && e.Task.Extras.FollowsBatch != 0:
		env.cover["followed a batch"]++
	case e.Kind == fsm.TaskSubmitted && e.Task.Extras != nil && e.Task.Extras.Follows != 0:
		env.cover["followed a task"]++
	}
}
