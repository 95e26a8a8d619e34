package shipping

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/fsm"
)

// Backup writes a backup of this master's state to w, without blocking other work. If minIndex is
// set, it first waits until that entry has been applied. Otherwise it makes a linearizable read,
// which needs the leader. It fails with the error of that read, of the context, or of w.
func (s *Service) Backup(ctx context.Context, minIndex uint64, w io.Writer) (backup.Info, error) {
	level := leader.Linearizable
	if minIndex > 0 {
		level = leader.Stale
	}
	if _, err := s.Read(ctx, leader.ReadOptions{Level: level, MinIndex: minIndex}, func(*fsm.Machine) {}); err != nil {
		return backup.Info{}, fmt.Errorf("back up the state: %w", err)
	}
	info, snapshot, _ := s.snapshotForBackup()
	if err := backup.Write(await.Writer{Ctx: ctx, To: w}, info, snapshot); err != nil {
		s.NoteDamage(err)
		return info, fmt.Errorf("back up the state: %w", err)
	}
	return info, nil
}

// snapshotForBackup returns a point-in-time snapshot of the state, its description, and the cluster
// time of its last entry.
func (s *Service) snapshotForBackup() (backup.Info, *fsm.Snapshot, int64) {
	var snapshot *fsm.Snapshot
	var level uint32
	var stamp int64
	s.State.UpdateOrStayLocked(func(m *fsm.Machine) {
		snapshot = m.Snapshot()
		level = uint32(m.FeatureLevel())
		_, _, stamp = m.Position()
	})
	info := backup.Info{
		ClusterID: s.Dir.Identity().ClusterID, Master: s.Name, Version: s.Version, Level: level, TakenAt: time.Now().UTC(),
	}
	info.Index, info.Term = snapshot.Position()
	return info, snapshot, stamp
}
