package upkeeptest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Commit applies a command, and fails the test unless it is accepted.
func (m *Master) Commit(cmd *fsmpb.Command) fsm.Result {
	m.t.Helper()
	cmd.Principal = "client:test"
	result, _, err := m.Engine.Propose(m.ctx, cmd)
	if err != nil || result.Outcome != fsm.Accepted {
		m.t.Fatalf("%T: outcome %v, %v", cmd.Kind, result.Outcome, err)
	}
	// Wait, because the engine may follow the command with an entry of its own.
	synctest.Wait()
	return result
}

// Submit adds a task to the queue q, and returns its id.
func (m *Master) Submit(payload string) uint64 {
	m.t.Helper()
	submit := &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "q", Payload: []byte(payload)}}}
	return m.Commit(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}}).IDs[0]
}

// Tasks returns the number of tasks in the state.
func (m *Master) Tasks() int {
	var tasks int
	m.State.View(func(machine *fsm.Machine) { tasks, _, _ = machine.Counts() })
	return tasks
}

// Backup returns a backup of the state.
func (m *Master) Backup() []byte {
	m.t.Helper()
	snapshot := m.State.Snapshot()
	info := backup.Info{ClusterID: m.Dir.Identity().ClusterID, Level: fsm.Level, TakenAt: time.Now()}
	info.Index, info.Term = snapshot.Position()
	var file bytes.Buffer
	Must(m.t, backup.Write(&file, info, snapshot))
	return file.Bytes()
}

// Restore replaces an unused state with a backup that is small enough for one log entry.
func (m *Master) Restore(file []byte) {
	m.t.Helper()
	id := apply.RestoreID{1}
	for _, entry := range []apply.RestoreEntry{{ID: id, Data: file}, {ID: id, Offset: int64(len(file)), Commit: true, Now: m.Engine.Now()}} {
		_, err := m.Replica.Append(entry.Encode()).Wait()
		Must(m.t, err)
	}
}

// FillDisk makes Disk report that it is low. Writes still succeed.
func (m *Master) FillDisk() {
	m.diskFull.Store(true)
	m.Go(func(ctx context.Context) { m.Disk.Run(ctx, func(context.Context) {}) })
	synctest.Wait()
}

func (m *Master) measureSpace() (datadir.Space, error) {
	if m.diskFull.Load() {
		return datadir.Space{Total: 1 << 40}, nil
	}
	return datadir.Space{Total: 1 << 40, Free: 1 << 39}, nil
}

// CaughtUp reports whether the master appears to have caught up with the leader. It does unless the
// test has set Behind.
func (m *Master) CaughtUp() bool { return !m.Behind.Load() }

func (m *Master) catchUp(context.Context) error {
	if m.Behind.Load() {
		return &leader.NotLeaderError{}
	}
	return nil
}

// BackupStore is a backup store in a directory, which can simulate outages.
type BackupStore struct {
	chain.Dir
	Down atomic.Bool // while set, Put and List fail
}

// ErrStoreDown is the error of a BackupStore during an outage.
var ErrStoreDown = errors.New("the store is down")

// Put implements chain.Store.
func (s *BackupStore) Put(ctx context.Context, name string, content *io.SectionReader) error {
	if s.Down.Load() {
		return ErrStoreDown
	}
	return s.Dir.Put(ctx, name, content)
}

// List implements chain.Store.
func (s *BackupStore) List(ctx context.Context, dir string, found func(string, int64)) error {
	if s.Down.Load() {
		return ErrStoreDown
	}
	return s.Dir.List(ctx, dir, found)
}
