package cluster

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestAnAttemptUploadsOnALowDiskAndWaitsOnAFullOne(t *testing.T) {
	var free atomic.Uint64
	free.Store(1 << 40)
	c := newTestCluster(t, 1, func(_ int, cfg *Config) {
		cfg.hooks.space = func() (datadir.Space, error) { return datadir.Space{Free: free.Load(), Total: 4 << 30}, nil }
	})
	c.startAll()
	n := c.nodes[c.leader()]
	c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "q", Timeout: new(int64(time.Hour))}}}}})
	hello := leader.Hello{Worker: "w", Boot: "b", Slots: 1, Queues: []fsm.QueueWeight{{Queue: "q", Weight: 1}}}
	got, _, err := n.Poll(t.Context(), leader.Poll{Hello: hello, Seq: 1, Max: 1, Wait: time.Minute})
	if err != nil || len(got.Tasks) != 1 {
		t.Fatal(got, err)
	}
	task := got.Tasks[0]
	open := func(task, fence uint64) (fsm.Outcome, error) {
		r, _, err := n.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: &fsmpb.OpenBlob{Size: 1, Task: task, Fence: fence}}})
		return r.Outcome, err
	}

	free.Store(datadir.Watermark * 3 / 4)
	eventually(t, "a producer's upload is rejected", func() bool {
		_, err := open(0, 0)
		return errors.Is(err, leader.ErrDiskLow)
	})
	if o, err := open(task.ID, task.Fence); o != fsm.Accepted {
		t.Errorf("on a low disk, the attempt's upload is %v, %v", o, err)
	}

	free.Store(datadir.Watermark / 4)
	eventually(t, "the attempt's upload waits", func() bool {
		o, _ := open(task.ID, task.Fence)
		return o == fsm.BlobsFull
	})
	n.state.View(func(m *fsm.Machine) {
		if now, _ := m.Task(task.ID); now.Fence != task.Fence || now.Deadline <= task.Deadline {
			t.Errorf("the waiting attempt has the deadline %d, and had %d", now.Deadline, task.Deadline)
		}
	})

	free.Store(1 << 40)
	eventually(t, "the attempt's upload is accepted", func() bool {
		o, _ := open(task.ID, task.Fence)
		return o == fsm.Accepted
	})
}
