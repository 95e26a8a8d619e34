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

// errRestoreInProgress is why no snapshot is taken during a restore: the log behind a snapshot is cut.
var errRestoreInProgress = errors.New("a backup is being restored")

// RestoreStage follows the entries of a restore. It holds no data, only where the parts are in the
// log. It is a function of the log alone, and empty at every snapshot, so all masters agree on whether
// a commit takes effect (C1).
type RestoreStage struct {
	GetLog func(index uint64, l *raft.Log) error

	id    RestoreID
	term  uint64
	parts []stagedPart
	size  int64
}

type stagedPart struct {
	offset int64
	index  uint64 // of its entry
}

func (s *RestoreStage) isActive() bool { return len(s.parts) > 0 }

func (s *RestoreStage) reset() { s.parts, s.size = nil, 0 }

// ObserveEntry notes that the table has applied an entry of a term. A restore ends with the term of its
// leader, and when the table is used.
func (s *RestoreStage) ObserveEntry(term uint64, m *fsm.Machine) {
	if s.isActive() && (term != s.term || !m.NeverUsed()) {
		s.reset()
	}
}

// Apply takes an entry of a restore. At a commit that takes effect it returns the table that replaces
// the present one; otherwise nil.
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
	at.Index, at.Term, at.Now, at.Origin = l.Index, l.Term, e.Now, origin
	at.KeepTokens, at.Paused, at.RestoreID = e.KeepTokens, e.Paused, string(e.ID[:])
	restored.Rebase(at)
	return restored, nil
}

func (s *RestoreStage) readBackup(ctx context.Context, spill *fsm.Spill) (m *fsm.Machine, origin string, err error) {
	a, err := backup.Open(io.NewSectionReader(&stagedFile{stage: s}, 0, s.size))
	if err != nil {
		return nil, "", err
	}
	m, err = a.LoadState(ctx, spill)
	return m, a.Info.ClusterID, err
}

// stagedFile reads the backup from the log, and holds one part at a time.
type stagedFile struct {
	stage *RestoreStage
	part  RestoreEntry
}

// ReadAt implements io.ReaderAt, but not for concurrent calls.
func (f *stagedFile) ReadAt(b []byte, offset int64) (n int, err error) {
	for n < len(b) {
		if offset >= f.stage.size {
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

// load reads the part that has the byte at an offset.
func (f *stagedFile) load(at int64) (err error) {
	parts := f.stage.parts
	i, found := slices.BinarySearchFunc(parts, at, func(p stagedPart, at int64) int { return cmp.Compare(p.offset, at) })
	if !found {
		i--
	}
	var l raft.Log
	if err := f.stage.GetLog(parts[i].index, &l); err != nil {
		return err
	}
	f.part, err = decodeRestoreEntry(l.Data)
	return err
}
