package cluster

import (
	"sync"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Writes to the archive never return. A commit that waited for the archive would hang, and so would
// a snapshot that waited without a timeout.
func TestHungArchiveDoesNotBlockCommits(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	hung, released := make(chan struct{}), make(chan struct{})
	defer close(released)
	hang := sync.OnceFunc(func() { close(hung); <-released })
	c := newTestCluster(t, 1, func(_ int, cfg *Config) {
		cfg.SnapshotBytes = 8 << 20
		cfg.hooks.tuneArchive = func(a *archive.Config) { a.HangTimeout, a.BeforeWrite = 0, func() error { hang(); return nil } }
	})
	n := c.start(0)
	c.leader()
	do := func(cmd *fsmpb.Command) fsm.Result {
		t.Helper()
		cmd.Principal = "client:t"
		res, _, err := n.Propose(t.Context(), cmd)
		if err != nil || res.Outcome != fsm.Accepted {
			t.Fatalf("%v, %v", res.Outcome, err)
		}
		return res
	}
	do(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "q", Settings: &fsmpb.QueueSettings{RetainDeadCount: new(uint64(0))}}}})
	const tasks = 70 // more than the writer's backlog holds
	for range tasks {
		submit := &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "q", Payload: make([]byte, 512<<10)}}}
		ids := do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}}).IDs
		do(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: ids}}})
		<-hung
	}
	eventually(t, "a snapshot is taken", func() bool { return n.Status().Counters["snapshots"] > 0 })
	if s := n.ArchiveStats(); s.Missing == 0 || s.Missing+s.Tasks[fsm.SeriesFailed] != tasks {
		t.Errorf("%+v", s)
	}
}
