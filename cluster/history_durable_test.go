package cluster

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// archiveDisk lets a test block or fail the writes of a master's archive.
type archiveDisk struct {
	waiting chan struct{} // receives a value when a write begins to wait
	release chan struct{} // closed to end the wait
	fails   atomic.Bool
}

func newArchiveDisk() *archiveDisk {
	return &archiveDisk{waiting: make(chan struct{}, 1), release: make(chan struct{})}
}

func (d *archiveDisk) attach(_ int, cfg *Config) {
	cfg.hooks.tuneArchive = func(a *archive.Config) {
		a.HangTimeout = time.Hour
		a.PollInterval = 100 * time.Millisecond
		a.BeforeWrite = d.beforeWrite
	}
}

func (d *archiveDisk) beforeWrite() error {
	select {
	case d.waiting <- struct{}{}:
	default:
	}
	<-d.release
	if d.fails.Load() {
		return errors.New("input/output error")
	}
	return nil
}

// archiveDeadLetters creates count dead tasks, which retention moves to the archive.
func (c *testCluster) archiveDeadLetters(count int) {
	c.t.Helper()
	c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: submitCommand("").GetSubmit().Tasks[0].Queue, Settings: &fsmpb.QueueSettings{RetainDeadCount: new(uint64(0))}}}})
	for range count {
		ids := []uint64{c.submit("")}
		c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: ids}}})
	}
}

func takeSnapshotInBackground(ctx context.Context, n *Node) <-chan error {
	taken := make(chan error, 1)
	go func() { taken <- n.snapshots().Take(ctx) }()
	return taken
}

func hasUnsavedHistory(n *Node) bool { return slices.Contains(n.Status().Alarms, AlarmHistoryUnsaved) }

func TestStopDiscardsASnapshotThatWaitsForTheArchive(t *testing.T) {
	t.Parallel()
	const tasks = 5
	disk := newArchiveDisk()
	c := newTestCluster(t, 1, disk.attach)
	n := c.start(0)
	c.archiveDeadLetters(tasks)
	taken := takeSnapshotInBackground(t.Context(), n)
	<-disk.waiting
	c.crash(0)
	if err := <-taken; err == nil {
		t.Error("a snapshot was taken at the stop")
	}
	disk.fails.Store(true) // the writer of the stopped master must not write any more
	close(disk.release)

	c.cfgs[0].hooks.tuneArchive = nil
	n = c.start(0)
	c.submit("")
	if s := n.ArchiveStats(); s.Tasks[fsm.SeriesFailed] != tasks || s.Missing > 0 {
		t.Error(invariant.Violation("S33", "after the restart the archive has %+v, want %d tasks", s, tasks))
	}
}

func TestSnapshotWaitsForASlowArchive(t *testing.T) {
	t.Parallel()
	disk := newArchiveDisk()
	c := newTestCluster(t, 1, disk.attach)
	n := c.start(0)
	c.archiveDeadLetters(1)
	taken := takeSnapshotInBackground(t.Context(), n)
	<-disk.waiting
	c.submit("") // commits do not wait
	close(disk.release)
	if err := <-taken; err != nil || n.ArchiveStats().Bytes == 0 || hasUnsavedHistory(n) {
		t.Errorf("after the snapshot: %v, %+v, alarms %v", err, n.ArchiveStats(), n.Status().Alarms)
	}
}

func TestSnapshotProceedsWhenArchiveFails(t *testing.T) {
	t.Parallel()
	disk := newArchiveDisk()
	disk.fails.Store(true)
	close(disk.release)
	c := newTestCluster(t, 1, disk.attach)
	n := c.start(0)
	c.archiveDeadLetters(1)
	if err := n.snapshots().Take(t.Context()); err != nil || !hasUnsavedHistory(n) {
		t.Fatalf("after the snapshot: %v, alarms %v", err, n.Status().Alarms)
	}
	disk.fails.Store(false)
	eventually(t, "the alarm ends", func() bool { return !hasUnsavedHistory(n) })
	if s := n.ArchiveStats(); s.Bytes == 0 {
		t.Errorf("the alarm has ended with %+v", s)
	}
}

func TestSnapshotStopsWaitingBeforeLogFillsDisk(t *testing.T) {
	t.Parallel()
	const room = 1 << 20
	disk := newArchiveDisk()
	defer close(disk.release)
	var nearlyFull atomic.Bool
	c := newTestCluster(t, 1, func(i int, cfg *Config) {
		disk.attach(i, cfg)
		cfg.hooks.space = func() (datadir.Space, error) {
			if nearlyFull.Load() {
				return datadir.Space{Free: datadir.Reserve + room, Total: 1 << 40}, nil
			}
			return datadir.Space{Free: 1 << 39, Total: 1 << 40}, nil
		}
	})
	n := c.start(0)
	c.archiveDeadLetters(1)
	taken := takeSnapshotInBackground(t.Context(), n)
	<-disk.waiting
	for range 4 {
		c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Payload: make([]byte, room/2)}}}}})
	}
	nearlyFull.Store(true)
	if err := <-taken; err != nil || !hasUnsavedHistory(n) {
		t.Errorf("after the snapshot: %v, alarms %v", err, n.Status().Alarms)
	}
}
