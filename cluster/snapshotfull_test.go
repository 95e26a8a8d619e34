package cluster

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
)

// listDataDir returns the names of the files in a master's data directory.
func listDataDir(t *testing.T, cfg Config) (names []string) {
	t.Helper()
	list, err := os.ReadDir(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		names = append(names, e.Name())
	}
	return names
}

// A master expands its local snapshot into a full one for another master without writing a file,
// which could fill its disk. It does so for one master at a time.
func TestFullSnapshotNeedsNoDiskSpace(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, withLocalSnapshots)
	c.startAll()
	c.submitBacklog()
	c.takeSnapshot(0)
	kept := c.nodes[0].raftNode.Load().snapshots.Snapshots
	kept.HeldBytes = 100 // too small to buffer the snapshot, so it is expanded twice
	list, err := kept.List()
	if err != nil {
		t.Fatal(err)
	}
	_, want, err := c.nodes[0].StateHash(t.Context(), list[0].Index)
	if err != nil {
		t.Fatal(err)
	}
	_, source, err := kept.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	before := listDataDir(t, c.cfgs[0])
	whole, _, err := source.(transport.LocalSnapshot).Whole()
	if err != nil {
		t.Fatal(err)
	}
	defer whole.Close()
	if _, err := io.ReadFull(whole, make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	if after := listDataDir(t, c.cfgs[0]); !slices.Equal(after, before) {
		t.Errorf("the data directory has %v, and had %v", after, before)
	}
	if !kept.IsSending() {
		t.Fatal("another one could be made meanwhile")
	}
	if err := whole.Close(); err != nil {
		t.Fatal(err)
	}

	_, source, err = kept.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	again, size, err := source.(transport.LocalSnapshot).Whole()
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	var sent bytes.Buffer
	m, err := snapshots.ReadSnapshot(io.TeeReader(again, &sent), nil)
	if err != nil || m.Hash() != want || int64(sent.Len()) != size {
		t.Errorf("%d of %d bytes are another table, %v", sent.Len(), size, err)
	}
	c.submit("")
	c.takeSnapshot(0)
	if _, _, err := source.(transport.LocalSnapshot).Whole(); !errors.Is(err, snapshots.ErrSuperseded) {
		t.Errorf("a snapshot that is not the newest one: %v", err)
	}
}

// openNewest opens a node's newest snapshot, which must be local.
func openNewest(t *testing.T, n *Node) *snapshots.LocalSnapshot {
	t.Helper()
	kept := n.raftNode.Load().snapshots.Snapshots
	list, err := kept.List()
	if err != nil {
		t.Fatal(err)
	}
	_, source, err := kept.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = source.Close() })
	return source.(*snapshots.LocalSnapshot)
}

// receiveFull expands a local snapshot, and reads the result as another master would.
func receiveFull(l *snapshots.LocalSnapshot) error {
	whole, _, err := l.Whole()
	if err != nil {
		return err
	}
	defer whole.Close()
	_, err = snapshots.ReadSnapshot(whole, nil)
	return err
}

// onReadHook is an empty reader that calls the function when it is read. Placed after a snapshot,
// it fires when the first pass has read all pieces except those of the last page table.
type onReadHook func()

func (f onReadHook) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// A small snapshot is buffered in memory, so nothing is read from disk while Raft's deadline for
// the transfer is running.
func TestSmallSnapshotIsExpandedOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, withLocalSnapshots)
	n := c.start(0)
	c.submitBacklog()
	snapshot := c.takeSnapshot(0)
	l := openNewest(t, n)
	l.Reader = io.MultiReader(l.Reader, onReadHook(func() { corruptPayload(t, snapshot) }))
	if err := receiveFull(l); err != nil {
		t.Error(err)
	}
}

// A leader that cannot send its state to other masters stops, so that another master can take over.
// It does not matter which pass finds the corruption.
func TestCorruptPayloadStopsSnapshotSender(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, pass := range []string{"first", "second"} {
		t.Run(pass, func(t *testing.T) {
			c := newTestCluster(t, 1, withLocalSnapshots)
			n := c.start(0)
			c.submitBacklog()
			snapshot := c.takeSnapshot(0)
			l := openNewest(t, n)
			if pass == "first" {
				corruptPayload(t, snapshot)
			} else {
				n.snapshots().Snapshots.HeldBytes = 0
				l.Reader = io.MultiReader(l.Reader, onReadHook(func() { corruptPayload(t, snapshot) }))
			}
			if receiveFull(l) == nil || receiveFull(openNewest(t, n)) == nil {
				t.Fatal("a damaged payload was sent")
			}
			_ = awaitFault(t, n, fault.Disk)
		})
	}
}

// A leader does not stop because of corrupt data that is intact in memory, or because of a snapshot
// that is being removed, however often either occurs.
func TestSnapshotSenderRepairsGroupsFromMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, func(_ int, cfg *Config) { cfg.hooks.minLocalBytes = 1 })
	n := c.start(0)
	c.submitBacklog()
	c.takeSnapshot(0)
	for range 2 {
		old := openNewest(t, n)
		file := listLinkedSegments(t, old.Dir())[0]
		if err := os.Truncate(file, 0); err != nil {
			t.Fatal(err)
		}
		if receiveFull(openNewest(t, n)) == nil {
			t.Fatal("a damaged group was sent")
		}
		if err := receiveFull(old); !errors.Is(err, snapshots.ErrSuperseded) {
			t.Fatalf("a snapshot that is being removed: %v", err)
		}
		if err := receiveFull(openNewest(t, n)); err != nil {
			t.Fatal(err)
		}
		c.submit("")
	}
}
