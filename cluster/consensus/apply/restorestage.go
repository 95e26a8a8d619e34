package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/fsm"
)

// errRestoreInProgress prevents snapshots during a restore, because a snapshot would allow the log
// entries with the backup's parts to be deleted.
var errRestoreInProgress = errors.New("a backup is being restored")

// RestoreStage tracks a restore in progress. The backup file arrives in parts, one per log entry,
// followed by a commit entry. RestoreStage holds only the log indexes of the parts, and not their
// data.
//
// Its contents depend only on the log, and it is empty at every snapshot. All masters therefore
// agree on whether the commit takes effect, and keep the same state (invariant C1).
type RestoreStage struct {
	GetLog func(index uint64, l *raft.Log) error

	id    RestoreID
	term  uint64
	parts []stagedPart
	size  int64
}

type stagedPart struct {
	offset int64
	// index is the index of the log entry that holds this part of the backup file.
	index uint64
}

func (s *RestoreStage) isActive() bool { return len(s.parts) > 0 }

func (s *RestoreStage) reset() { s.parts, s.size = nil, 0 }

// ObserveEntry must be called when m has applied an entry of the given term. It abandons the
// restore if the term has changed, or if m has begun to store data, because a backup may only
// replace a state that was never used.
func (s *RestoreStage) ObserveEntry(term uint64, m *fsm.Machine) {
	if s.isActive() && (term != s.term || !m.NeverUsed()) {
		s.reset()
	}
}

// Apply processes an entry of a restore. For a commit that takes effect, it returns the state
// machine that replaces current. Otherwise it returns nil.
func (s *RestoreStage) Apply(ctx context.Context, l *raft.Log, current *fsm.Machine, spill func() *fsm.Spill) (*fsm.Machine, error) {
	e, err := decodeRestoreEntry(l.Data)
	if err != nil {
		return nil, err
	}
	s.ObserveEntry(l.Term, current)
	if e.Offset == 0 {
		s.reset()
		s.id, s.term = e.ID, l.Term
	} else if !s.isActive() || e.ID != s.id || e.Offset != s.size {
		return nil, nil
	}
	if len(e.Data) > 0 && current.NeverUsed() {
		s.parts = append(s.parts, stagedPart{e.Offset, l.Index})
		s.size += int64(len(e.Data))
	}
	if !e.Commit || !s.isActive() {
		return nil, nil
	}
	defer s.reset()
	restored, origin, err := s.readBackup(ctx, spill())
	if err != nil {
		return nil, fmt.Errorf("read the backup in the log: %w", err)
	}
	at := current.RebasePoint()
	at.Index = l.Index
	at.Term = l.Term
	at.Now = e.Now
	at.Origin = origin
	at.KeepTokens = e.KeepTokens
	at.Paused = e.Paused
	at.RestoreID = string(e.ID[:])
	restored.Rebase(at)
	return restored, nil
}

// readBackup reads the staged backup into a new state machine. origin is the id of the cluster that
// the backup was taken from.
func (s *RestoreStage) readBackup(ctx context.Context, spill *fsm.Spill) (m *fsm.Machine, origin string, err error) {
	a, err := backup.Open(io.NewSectionReader(&stagedFile{restore: s}, 0, s.size))
	if err != nil {
		return nil, "", err
	}
	m, err = a.LoadState(ctx, spill)
	return m, a.Info.ClusterID, err
}

// stagedFile reads a backup file that is split across log entries. It caches the entry that it has
// read last.
type stagedFile struct {
	restore *RestoreStage
	part    RestoreEntry
}

// ReadAt implements io.ReaderAt, except that it is not safe for concurrent use.
func (f *stagedFile) ReadAt(b []byte, offset int64) (n int, err error) {
	for n < len(b) {
		if offset >= f.restore.size {
			return n, io.EOF
		}
		if offset < f.part.Offset || offset >= f.part.Offset+int64(len(f.part.Data)) {
			if err := f.load(offset); err != nil {
				return n, err
			}
		}
		copied := copy(b[n:], f.part.Data[offset-f.part.Offset:])
		n, offset = n+copied, offset+int64(copied)
	}
	return n, nil
}

// load reads the log entry that holds the backup file's byte at the given offset, and caches it in
// f.part.
func (f *stagedFile) load(at int64) (err error) {
	parts := f.restore.parts
	i, found := slices.BinarySearchFunc(parts, at, func(p stagedPart, at int64) int { return cmp.Compare(p.offset, at) })
	if !found {
		i--
	}
	var l raft.Log
	if err := f.restore.GetLog(parts[i].index, &l); err != nil {
		return err
	}
	f.part, err = decodeRestoreEntry(l.Data)
	return err
}
