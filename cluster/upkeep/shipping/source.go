package shipping

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
)

// chainSource implements chain.Source. It reads committed entries from the log in the background,
// like replication to a slow follower, so commits never wait for the backup store.
type chainSource struct{ service *Service }

func (s chainSource) Now() time.Time { return time.Unix(0, s.service.Now()).UTC() }

func (s chainSource) Spool() (*datadir.Spool, error) { return s.service.Dir.Spool() }

func (s chainSource) Applied(ctx context.Context) (index uint64, used bool, err error) {
	_, err = s.service.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		index, _, _ = m.Position()
		used = !m.NeverUsed()
	})
	return index, used, err
}

func (s chainSource) Entry(index uint64) (chain.Entry, error) {
	var l raft.Log
	err := s.service.Store.GetLog(index, &l)
	base := s.service.Applier.SnapshotEnd()
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return chain.Entry{}, chain.ErrEntryUnavailable
	case err != nil:
		return chain.Entry{}, err
	// The state was loaded from a snapshot, so log entries before that snapshot's end may have been
	// superseded.
	case base != nil && index < base.Index:
		return chain.Entry{}, chain.ErrEntryUnavailable
	case l.Type != raft.LogCommand:
		l.Data = nil
	// The entries that carry a restore are not uploaded. A full backup stores the restored state
	// instead.
	case apply.IsRestoreEntry(l.Data):
		return chain.Entry{}, chain.ErrEntryUnavailable
	}
	return chain.Entry{Index: index, Term: l.Term, Data: l.Data}, nil
}

func (s chainSource) Freeze(ctx context.Context) (backup.Info, func(io.Writer) error, error) {
	// Read the time before confirming leadership, so that a deposed leader's backup never appears
	// newer than it is.
	now := s.service.Now()
	if _, _, err := s.Applied(ctx); err != nil {
		return backup.Info{}, nil, err
	}
	info, snapshot, stamp := s.service.snapshotForBackup()
	info.TakenAt = time.Unix(0, max(now, stamp)).UTC()
	return info, func(w io.Writer) error {
		err := backup.Write(await.Writer{Ctx: ctx, To: diskGuardWriter{w, s.service.Disk.Low}}, info, snapshot)
		s.service.NoteDamage(err)
		return err
	}, nil
}

// diskGuardWriter fails while the disk is low, so that the remaining space is left for the log.
type diskGuardWriter struct {
	w         io.Writer
	isDiskLow func() bool
}

func (w diskGuardWriter) Write(b []byte) (int, error) {
	if w.isDiskLow() {
		return 0, errors.New("the data directory has no space for a temporary copy of the backup")
	}
	return w.w.Write(b)
}
