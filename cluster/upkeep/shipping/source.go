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

// source implements chain.Source. It reads the log as replication to a slow follower does, so no
// commit waits for the store.
type source struct{ of *Service }

func (s source) Now() time.Time { return time.Unix(0, s.of.Now()).UTC() }

func (s source) Spool() (*datadir.Spool, error) { return s.of.Dir.Spool() }

func (s source) Applied(ctx context.Context) (index uint64, used bool, err error) {
	_, err = s.of.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		index, _, _ = m.Position()
		used = !m.NeverUsed()
	})
	return index, used, err
}

func (s source) Entry(index uint64) (chain.Entry, error) {
	var l raft.Log
	err := s.of.Store.GetLog(index, &l)
	base := s.of.Applier.SnapshotEnd()
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return chain.Entry{}, chain.ErrEntryUnavailable
	case err != nil:
		return chain.Entry{}, err
	case base != nil && index < base.Index: // a snapshot may have overruled the log before it
		return chain.Entry{}, chain.ErrEntryUnavailable
	case l.Type != raft.LogCommand:
		l.Data = nil
	case apply.IsRestoreEntry(l.Data): // a chain holds the result of a restore, not its parts
		return chain.Entry{}, chain.ErrEntryUnavailable
	}
	return chain.Entry{Index: index, Term: l.Term, Data: l.Data}, nil
}

func (s source) Freeze(ctx context.Context) (backup.Info, func(io.Writer) error, error) {
	// Read before the leadership is confirmed, so that a deposed leader's backup never looks newer than it is.
	now := s.of.Now()
	if _, _, err := s.Applied(ctx); err != nil {
		return backup.Info{}, nil, err
	}
	info, table, stamp := s.of.freezeForBackup()
	info.TakenAt = time.Unix(0, max(now, stamp)).UTC()
	return info, func(w io.Writer) error {
		err := backup.Write(await.Writer{Ctx: ctx, To: sparingWriter{w, s.of.Disk.Low}}, info, table)
		s.of.NoteDamage(err)
		return err
	}, nil
}

// sparingWriter fails when the disk is low, which leaves the remaining space to the log.
type sparingWriter struct {
	w   io.Writer
	low func() bool
}

func (w sparingWriter) Write(b []byte) (int, error) {
	if w.low() {
		return 0, errors.New("the data directory has no room for a temporary copy of the backup")
	}
	return w.w.Write(b)
}
