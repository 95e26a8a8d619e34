package cluster

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// runTaskWithOutput runs a task that writes some output on a new worker, and returns the task's id.
func (c *testCluster) runTaskWithOutput(worker string) uint64 {
	c.t.Helper()
	id, n := c.submit(worker), c.nodes[c.leader()]
	hello := leader.Hello{Worker: worker, Boot: "b", Slots: 1, Queues: []fsm.QueueWeight{{Queue: "default", Weight: 1}}}
	got, _, err := n.Poll(c.t.Context(), leader.Poll{Hello: hello, Seq: 1, Max: 1, Wait: time.Minute})
	if err != nil || len(got.Tasks) != 1 {
		c.t.Fatal(got, err)
	}
	fence := got.Tasks[0].Fence
	if _, err := n.WriteOutput(c.t.Context(), worker, []leader.Output{{Task: id, Fence: fence, Stream: 1, Data: []byte("hello"), End: true}}); err != nil {
		c.t.Fatal(err)
	}
	c.propose(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: worker, Boot: "b", Items: []*fsmpb.Completion{{Task: id, Fence: fence}}}}})
	return id
}

// countOutputCopies counts the masters whose local store has output of a task.
func (c *testCluster) countOutputCopies(id uint64) (count int) {
	for _, n := range c.nodes {
		if r, err := n.OutputReader(); err == nil {
			if v, err := r.View(c.t.Context(), id, output.Position{}, nil); err == nil {
				count += len(v.Attempts())
			}
		}
	}
	return count
}

// Tasks complete although writes of output hang. The output then reaches all masters. It is
// retained when its task is archived, and deleted when its task is deleted.
func TestOutputLivesAsLongAsItsTask(t *testing.T) {
	hung := make(chan struct{})
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		withSteadyLeader(i, cfg)
		cfg.hooks.tuneOutput = func(o *output.Config) {
			o.PollInterval = 20 * time.Millisecond
			o.BatchAge = 0
			o.MinGCInterval = 0
			o.FetchInterval = time.Second
			o.BeforeWrite = func() error { <-hung; return nil }
		}
	})
	c.startAll()
	c.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "default", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(1))}}}})
	kept := c.runTaskWithOutput("a")
	erased := c.runTaskWithOutput("b")
	deleted := c.runTaskWithOutput("c")
	close(hung)
	eventually(t, "output on all masters, and two archived tasks", func() bool {
		return c.countOutputCopies(kept)+c.countOutputCopies(erased)+c.countOutputCopies(deleted) == 9 && !hasTask(c.nodes[c.leader()], erased)
	})
	for _, id := range []uint64{erased, deleted} {
		c.propose(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{id}, Archived: id == erased}}})
		eventually(t, "the output of a deleted task is gone", func() bool { return c.countOutputCopies(id) == 0 })
	}
	if n := c.countOutputCopies(kept); n != 3 {
		t.Errorf("%d masters have the output of an archived task", n)
	}
}
