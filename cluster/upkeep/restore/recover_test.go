package restore

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/upkeep/upkeeptest"
)

func wantRecoveryError(t *testing.T, dir string, kind fault.Kind, want string) {
	t.Helper()
	s, err := OpenRecovery(t.Context(), dir, "test", slog.New(slog.DiscardHandler))
	if err == nil {
		_ = s.Close()
		t.Fatalf("%s was recovered", dir)
	}
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != kind || !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want a fault of kind %d with %q", err, kind, want)
	}
}

func TestRecoveryRejectsEmptyOrDamagedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantRecoveryError(t, t.TempDir(), fault.Disk, "no data")
		m := startMaster(t)
		m.Submit("a")
		m.Stop()
		must(t, os.Truncate(m.Dir.LogPath(), 100))
		wantRecoveryError(t, m.Dir.Path(), fault.Disk, "raft.db")
	})
}

func TestRecoveryReplaysRestoreAfterSnapshot(t *testing.T) {
	withBackup(t, func(t *testing.T, m *upkeeptest.Master, s *Service, file []byte) {
		must(t, m.Snapshots.TakeWithTail(t.Context(), 1))
		_, err := s.RestoreWith(t.Context(), bytes.NewReader(file), Options{})
		must(t, err)
		m.Submit("after the restore")
		m.Stop()
		recovery, err := OpenRecovery(t.Context(), m.Dir.Path(), "test", m.Log)
		must(t, err)
		defer recovery.Close()
		if tasks, _, _ := recovery.Counts(); tasks != 3 || recovery.Machine().Hash() != m.State.Unguarded().Hash() {
			t.Errorf("got %d tasks at entry %d, want the master's 3 at %d", tasks, recovery.Info.Index, m.Applier.Index())
		}
	})
}

func TestCondemnedDirectoryIsRecoveredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMaster(t)
		must(t, m.Dir.Condemn("its state has diverged"))
		m.Stop()
		recovery, err := OpenRecovery(t.Context(), m.Dir.Path(), "test", m.Log)
		must(t, err)
		must(t, recovery.Retire("rest.backup"))
		must(t, recovery.Close())
		wantRecoveryError(t, m.Dir.Path(), fault.Disk, "recovered into rest.backup")
	})
}
