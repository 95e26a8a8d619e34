package restore

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/upkeep/upkeeptest"
)

var must = upkeeptest.Must

func startMaster(t *testing.T) *upkeeptest.Master {
	m := upkeeptest.NewMasters(t, 1)[0]
	m.Start()
	return m
}

// withBackup runs a test with an unused master, and a backup of two tasks that spans several log
// entries.
func withBackup(t *testing.T, test func(t *testing.T, m *upkeeptest.Master, s *Service, file []byte)) {
	synctest.Test(t, func(t *testing.T) {
		origin := startMaster(t)
		payload := make([]byte, apply.RestorePartBytes)
		rand.Read(payload)
		origin.Submit(string(payload))
		origin.Submit("second")
		m := startMaster(t)
		s := New(Config{
			Log: m.Log, Dir: m.Dir, Disk: m.Disk, Replica: m.Replica, State: m.State, Transferring: new(sync.Mutex),
			Read: m.Engine.Read, Now: m.Engine.Now,
		})
		test(t, m, s, origin.Backup())
	})
}

func TestRestoreRetryNeedsSameID(t *testing.T) {
	withBackup(t, func(t *testing.T, m *upkeeptest.Master, s *Service, file []byte) {
		options := Options{ID: apply.RestoreID{7}}
		_, err := s.RestoreWith(t.Context(), bytes.NewReader(file), options)
		must(t, err)
		m.Submit("after the restore")
		index := m.Applier.Index()
		_, err = s.RestoreWith(t.Context(), bytes.NewReader(file), options)
		must(t, err)
		if _, err := s.RestoreWith(t.Context(), bytes.NewReader(file), Options{}); !errors.Is(err, fault.ErrNotEmpty) {
			t.Errorf("with another id: got %v, want %v", err, fault.ErrNotEmpty)
		}
		if m.Tasks() != 3 || m.Applier.Index() != index {
			t.Errorf("%d tasks at entry %d, want 3 at %d", m.Tasks(), m.Applier.Index(), index)
		}
	})
}

func TestUnreadableBackupNeverReachesTheLog(t *testing.T) {
	withBackup(t, func(t *testing.T, m *upkeeptest.Master, s *Service, file []byte) {
		index := m.Applier.Index()
		file[len(file)/2] ^= 1
		for want, r := range map[error]io.Reader{
			backup.ErrDamaged:   bytes.NewReader(file),
			backup.ErrNotBackup: bytes.NewReader(make([]byte, 1000)),
			io.ErrClosedPipe:    iotest.ErrReader(io.ErrClosedPipe),
		} {
			if _, err := s.RestoreWith(t.Context(), r, Options{}); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		if got := m.Applier.Index(); got != index {
			t.Errorf("the log has grown from entry %d to %d", index, got)
		}
	})
}

func TestFullDiskAbandonsTheRestore(t *testing.T) {
	withBackup(t, func(t *testing.T, m *upkeeptest.Master, s *Service, file []byte) {
		m.FillDisk()
		if _, err := s.RestoreWith(t.Context(), bytes.NewReader(file), Options{}); !errors.Is(err, leader.ErrDiskLow) {
			t.Errorf("got %v, want %v", err, leader.ErrDiskLow)
		}
		synctest.Wait()
		if m.Tasks() > 0 || m.Applier.IsRestoring() {
			t.Errorf("%d tasks, staging: %t; want nothing of the backup", m.Tasks(), m.Applier.IsRestoring())
		}
	})
}

// lockHook is a sync.Locker whose Lock calls the function.
type lockHook func()

func (h lockHook) Lock() { h() }

func (lockHook) Unlock() {}

func TestRestoreKeepsATaskThatPrecedesItsCommit(t *testing.T) {
	withBackup(t, func(t *testing.T, m *upkeeptest.Master, s *Service, file []byte) {
		s.Transferring = lockHook(func() { m.Submit("just in time") })
		if _, err := s.RestoreWith(t.Context(), bytes.NewReader(file), Options{}); !errors.Is(err, fault.ErrNotEmpty) || m.Tasks() != 1 {
			t.Errorf("got %v and %d tasks, want %v and 1", err, m.Tasks(), fault.ErrNotEmpty)
		}
		m.Submit("the log accepts entries again")
	})
}

func TestUploadBlocksWorkAndOtherRestores(t *testing.T) {
	withBackup(t, func(t *testing.T, _ *upkeeptest.Master, s *Service, file []byte) {
		r, w := io.Pipe()
		go s.RestoreWith(t.Context(), r, Options{})
		synctest.Wait()
		if !s.AwaitsRestore() {
			t.Error("it takes work during the upload")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.RestoreWith(ctx, bytes.NewReader(file), Options{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a second restore did not wait: %v", err)
		}
		w.Close()
		synctest.Wait()
		if s.AwaitsRestore() {
			t.Error("it takes no work after the upload has failed")
		}
	})
}
