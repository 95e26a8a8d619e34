package cluster

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"

	"github.com/taskraft/taskraft/cluster/consensus/raftlogger"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
)

// startWithTimeout calls Start, and fails the test if Start does not return.
func startWithTimeout(t *testing.T, ctx context.Context, cfg Config) (*Node, error) {
	t.Helper()
	type outcome struct {
		node *Node
		err  error
	}
	done := make(chan outcome, 1)
	go func() {
		n, err := Start(ctx, cfg)
		done <- outcome{n, err}
	}()
	select {
	case o := <-done:
		return o.node, o.err
	case <-time.After(testTimeout):
		t.Fatal("Start does not return")
		return nil, nil
	}
}

// newStoppedMaster forms a single-master cluster, and stops the master.
func newStoppedMaster(t *testing.T) (*testCluster, *faultyDisk) {
	t.Helper()
	c, disks := newFaultyCluster(t, 1, 500*time.Millisecond)
	c.startAll()
	c.leader()
	c.stop(0)
	return c, disks[0]
}

func TestDiskFailureAtStartup(t *testing.T) {
	t.Run("formed", func(t *testing.T) {
		c, disk := newStoppedMaster(t)
		disk.fail(syscall.EIO)
		_, err := startWithTimeout(t, t.Context(), c.cfgs[0])
		wantFault(t, err, fault.Disk)
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want %v", err, syscall.EIO)
		}
	})
	t.Run("unformed", func(t *testing.T) {
		c, disks := newFaultyCluster(t, 1, 500*time.Millisecond)
		disks[0].fail(syscall.EIO)
		n := c.start(0)
		c.nodes[0] = nil
		if err := awaitFault(t, n, fault.Disk); !errors.Is(err, syscall.EIO) {
			t.Errorf("ended with %v, want %v", err, syscall.EIO)
		}
	})
}

// While a node's first write hangs, it must still be possible to give up. If the node already
// belongs to a cluster, the context aborts Start. Otherwise Start has returned, and Stop stops the
// node.
func TestHungDiskAtStartup(t *testing.T) {
	t.Run("formed", func(t *testing.T) {
		c, disk := newStoppedMaster(t)
		disk.hang()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := startWithTimeout(t, ctx, c.cfgs[0]); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want %v", err, context.DeadlineExceeded)
		}
		disk.release()
		restartAfterHang(t, c)
	})
	t.Run("unformed", func(t *testing.T) {
		c, disks := newFaultyCluster(t, 1, 500*time.Millisecond)
		disks[0].hang()
		n := c.start(0)
		c.nodes[0] = nil
		eventually(t, "the first write hangs", func() bool { return n.store.Stats().Hung })
		stopped := make(chan error, 1)
		go func() { stopped <- n.Stop(t.Context()) }()
		select {
		case err := <-stopped:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(testTimeout):
			t.Error("Stop does not return")
		}
		disks[0].release()
		restartAfterHang(t, c)
	})
}

// restartAfterHang restarts a master whose hung write has just been released. It retries until the
// previous node has unlocked the data directory.
func restartAfterHang(t *testing.T, c *testCluster) {
	t.Helper()
	eventually(t, "the directory is free again", func() bool {
		n, err := Start(t.Context(), c.cfgs[0])
		c.nodes[0] = n
		return err == nil
	})
	c.leader()
}

// The error must tell the operator that the binary is too old, and not that the disk is corrupt.
func TestSnapshotOfNewerVersionPreventsStart(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	c.stop(0)
	store, err := snapshots.Open(c.cfgs[0].DataDir, func(uint64) error { return nil }, raftlogger.New(discardLogger))
	if err != nil {
		t.Fatal(err)
	}
	_, tr := raft.NewInmemTransport("n1")
	sink, err := store.Create(1, 1000, 1, raft.Configuration{}, 1, tr)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if _, err := fsm.New().Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	newer := b.Bytes()
	newer[8] = 0xff // the version, which follows the magic number
	z, err := zstd.NewWriter(sink)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := z.Write(newer); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(z.Close(), sink.Close()); err != nil {
		t.Fatal(err)
	}
	_, err = startWithTimeout(t, t.Context(), c.cfgs[0])
	wantFault(t, err, fault.Identity)
	if !errors.Is(err, fsm.ErrNewer) {
		t.Errorf("got %v, want %v", err, fsm.ErrNewer)
	}
}
