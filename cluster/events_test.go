package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// readEvents reads a node's events from the position from, up to and including those of the entry
// at index to.
func readEvents(t *testing.T, n *Node, from history.EventsStart, to uint64) ([]events.Event, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	s, err := n.Events(from, events.Filter{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var all []events.Event
	for s.Cursor().Index <= to {
		if err := n.MoreEvents(ctx, s); err != nil {
			return all, err
		}
		for {
			e, err := s.Event()
			if err != nil {
				t.Fatal(err)
			}
			if e == nil {
				break
			}
			if e.Index <= to {
				all = append(all, *e)
			}
		}
	}
	return all, nil
}

func readAllEvents(t *testing.T, n *Node, to uint64) []events.Event {
	t.Helper()
	all, err := readEvents(t, n, history.EventsStart{Cursor: events.Cursor{Index: 1}}, to)
	if err != nil || len(all) == 0 {
		t.Fatalf("%d events, %v", len(all), err)
	}
	return all
}

// propose proposes a command on the current leader, and returns its result and log index.
func (c *testCluster) propose(cmd *fsmpb.Command) (fsm.Result, uint64) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	for {
		r, pos, err := c.nodes[c.leader()].Propose(ctx, cmd)
		if err == nil {
			return r, pos.Index
		}
		if _, moved := errors.AsType[*leader.NotLeaderError](err); !moved {
			c.t.Fatal(err)
		}
	}
}

// generateEvents runs commands that cause many types of events, and returns the log index of the
// last command.
func (c *testCluster) generateEvents(round int) uint64 {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	id := c.submit(fmt.Sprintf("r%d", round))
	c.submit(fmt.Sprintf("s%d", round))
	hello := leader.Hello{Worker: "w1", Boot: "b1", Queues: []fsm.QueueWeight{{Queue: "default", Weight: 1}}, Slots: 4, TTL: time.Hour}
	got, _, err := c.nodes[c.leader()].Poll(ctx, leader.Poll{Hello: hello, Seq: uint64(round + 1), Max: 2, Wait: time.Second})
	if err != nil {
		c.t.Fatal(err)
	}
	for i, t := range got.Tasks {
		cmd := &fsmpb.Command{Principal: "worker:w1", Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{
			Worker: "w1", Boot: "b1", Items: []*fsmpb.Completion{{Task: t.ID, Fence: t.Fence, Result: []byte("done")}},
		}}}
		if i == 1 {
			cmd.Kind = &fsmpb.Command_Fail{Fail: &fsmpb.Fail{
				Worker: "w1", Boot: "b1", Items: []*fsmpb.Failure{{Task: t.ID, Fence: t.Fence, Error: "no luck", Permanent: round%2 == 0}},
			}}
		}
		c.propose(cmd)
	}
	c.propose(&fsmpb.Command{Principal: "client:test", Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "other", Paused: new(round%2 == 0)}}})
	_, index := c.propose(&fsmpb.Command{Principal: "client:test", Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}})
	return index
}

// Every master reports the same events. A reader that loses its master continues on another one,
// and a restart, with or without a snapshot, does not change the events.
func TestEventsAreEqualOnAllMasters(t *testing.T) {
	c := newTestCluster(t, 3, withSteadyLeader)
	c.startAll()
	var last uint64
	for i := range 5 {
		last = c.generateEvents(i)
	}
	watched := c.leader()
	before := readAllEvents(t, c.nodes[watched], last)
	from := before[len(before)-1].Cursor()
	c.crash(watched)
	for i := range 5 {
		last = c.generateEvents(5 + i)
	}
	other := c.leader()
	rest, err := readEvents(t, c.nodes[other], history.EventsStart{Cursor: from}, last)
	if err != nil {
		t.Fatal(err)
	}
	want := readAllEvents(t, c.nodes[c.follower()], last)
	if diff := cmp.Diff(want, append(before, rest...)); diff != "" {
		t.Errorf("what was told by two masters (-want +got):\n%s", diff)
	}
	if err := c.nodes[other].raftNode.Load().snapshots.Take(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.start(watched)
	c.stop(other)
	c.start(other)
	for i, n := range c.nodes {
		if diff := cmp.Diff(want, readAllEvents(t, n, last)); diff != "" {
			t.Errorf("n%d tells something else (-want +got):\n%s", i+1, diff)
		}
	}
	checkEventCounts(t, c.nodes[c.leader()], c.nodes[other], last)
}

// checkEventCounts checks that the events of the master other imply the same task counts as the
// state of n. It compares both at the same index, because tasks become ready as time passes.
func checkEventCounts(t *testing.T, n, other *Node, last uint64) {
	t.Helper()
	var want [fsm.Cancelled + 1]int64
	at, err := n.Read(t.Context(), leader.ReadOptions{Level: leader.Stale, MinIndex: last}, func(m *fsm.Machine) {
		for s, k := range m.Queue("default").Counts {
			want[s] += k
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	all := readAllEvents(t, other, at.Index)
	states := make(map[uint64]fsm.State)
	types := make(map[events.Type]int)
	for _, e := range all {
		types[e.Type]++
		if e.Task != 0 {
			states[e.Task] = e.State
		}
		if e.Principal == "" || e.Now == 0 || e.Term == 0 {
			t.Errorf("nobody did it, or never: %+v", e)
		}
	}
	var got [fsm.Cancelled + 1]int64
	for _, s := range states {
		got[s]++
	}
	if got != want {
		t.Errorf("by the events there are %v tasks, by the table %v", got, want)
	}
	for _, x := range []events.Type{
		events.Created, events.Assigned, events.Completed, events.Failed, events.Dead, events.SessionOpened,
		events.QueuePaused, events.QueueResumed, events.MemberSet,
	} {
		if types[x] == 0 {
			t.Errorf("no event is of type %s: %v", x, types)
		}
	}
}

// The log and the event ring are both compacted even if a reader has stopped reading. The reader's
// next read returns a CompactedError.
func TestSlowEventReaderDoesNotBlockCompaction(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, func(_ int, cfg *Config) {
		cfg.SnapshotBytes, cfg.TailBytes = 1<<16, 0
		cfg.hooks.tuneEvents = func(e *events.Config) {
			e.MemoryEvents = 500
			e.DiskBytes = 128 << 10
			e.SegmentBytes = 32 << 10
		}
	})
	n := c.start(0)
	c.leader()
	slow, err := n.Events(history.EventsStart{Cursor: events.Cursor{Index: 1}}, events.Filter{})
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close()
	oldest := func() uint64 { o, _ := n.EventRange(); return o }
	specs := make([]*fsmpb.TaskSpec, 500)
	for i := range specs {
		specs[i] = &fsmpb.TaskSpec{Queue: "default", Kind: fmt.Sprintf("a-kind-of-its-own-%d", i), Payload: make([]byte, 100)}
	}
	first := uint64(0)
	for first <= 1 || oldest() <= 1 {
		if _, _, err := n.Propose(t.Context(), &fsmpb.Command{Principal: "client:t", Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}}); err != nil {
			t.Fatal(err)
		}
		if first, err = n.store.FirstIndex(); err != nil {
			t.Fatal(err)
		}
	}
	gone, ok := errors.AsType[*events.CompactedError](n.MoreEvents(t.Context(), slow))
	if !ok || gone.Oldest < 2 {
		t.Fatalf("the slow reader hears %v", gone)
	}
	_, last := n.EventRange()
	eventually(t, "what is kept can be read from its oldest entry on", func() bool { // the writer may still be removing segments
		_, err := readEvents(t, n, history.EventsStart{Oldest: true}, last)
		return err == nil
	})
	if st := n.EventStats(); st.SegmentsFailed > 0 || st.Compacted == 0 {
		t.Errorf("the ring is %+v", st)
	}
}

// A master that has caught up by installing a snapshot lacks the events of the entries that it
// skipped, and returns a CompactedError for them.
func TestEventsBeforeInstalledSnapshotAreCompacted(t *testing.T) {
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		withSteadyLeader(i, cfg)
		cfg.SnapshotBytes, cfg.TailBytes = 1<<20, 0
	})
	c.startAll()
	last := c.generateEvents(0)
	away := c.follower()
	c.crash(away)
	big := make([]byte, 16<<10)
	for i := range 200 {
		cmd := submitCommand(fmt.Sprintf("big%d", i))
		cmd.GetSubmit().Tasks[0].Payload = big
		_, last = c.propose(cmd)
	}
	lead := c.leader()
	if err := c.nodes[lead].raftNode.Load().snapshots.Take(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.start(away)
	eventually(t, "the snapshot is installed", func() bool { _, at := c.nodes[away].EventRange(); return at >= last })
	_, err := readEvents(t, c.nodes[away], history.EventsStart{Cursor: events.Cursor{Index: 1}}, last)
	gone, ok := errors.AsType[*events.CompactedError](err)
	if !ok || gone.Oldest < 2 {
		t.Fatalf("it tells %v", err)
	}
	last = c.generateEvents(1)
	want, err := readEvents(t, c.nodes[lead], history.EventsStart{Cursor: events.Cursor{Index: gone.Oldest}}, last)
	if err != nil {
		t.Fatal(err)
	}
	got, err := readEvents(t, c.nodes[away], history.EventsStart{Cursor: events.Cursor{Index: gone.Oldest}}, last)
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("from entry %d on: %v (-want +got):\n%s", gone.Oldest, err, diff)
	}
	readAllEvents(t, c.nodes[lead], last)
}
