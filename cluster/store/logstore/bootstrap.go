package logstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// checkOwner checks that the owner stored in the bbolt file matches the data directory's identity.
// A first start records the cluster in the identity, then stores the owner in the file, and only
// then stores any Raft state. So only an empty file can lack an owner, and checkOwner then stores
// it.
func (s *Store) checkOwner(f *inspectResult) error {
	owner, want := string(f.stable[string(keyOwner)]), s.cfg.Owner
	_, hasKind := f.stable[string(keyBackend)]
	empty := s.span.empty() && (len(f.stable) == 0 || (hasKind && len(f.stable) == 1))
	switch {
	case owner == want && (want != "" || empty):
		return nil
	case empty:
		err := recoverAsError(func() error { return s.db.Set(keyOwner, addValueChecksum(keyOwner, []byte(want))) })
		if err != nil {
			return diskError(s.cfg.Path, "store owner: %w", err)
		}
		return nil
	case want == "":
		return identityError(s.cfg.Path, "the log belongs to %q but the identity beside it has no cluster: these files are not from one directory, put back the right ones",
			owner)
	default:
		return identityError(s.cfg.Path, "the log belongs to %q, the identity beside it says %q: these files are not from one directory, put back the right ones",
			owner, want)
	}
}

// Adopt durably stamps the file with its owner. Call it after datadir.Dir.Adopt and before
// Bootstrap.
func (s *Store) Adopt(owner string) error {
	if owner == "" {
		return errors.New("adopt a log store: no owner")
	}
	return s.put(keyOwner, []byte(owner))
}

// Bootstrap stores the initial configuration, which all masters of a new cluster share. It does
// nothing on a node that has any state. It also completes a bootstrap that a crash interrupted:
// raft.BootstrapCluster stores the term and then the entry, and would fail forever once the term is
// stored.
func (s *Store) Bootstrap(conf *raft.Config, snaps raft.SnapshotStore, trans raft.Transport, c raft.Configuration) error {
	list, err := snaps.List()
	if err != nil {
		return fmt.Errorf("bootstrap: list snapshots: %w", err)
	}
	vote, err := s.get(keyVote)
	if err != nil {
		return err
	}
	term, err := s.GetUint64(keyCurrentTerm)
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if len(list) > 0 || vote != nil || term > 1 || last > 0 {
		return nil
	}
	if term == 1 {
		if err := s.SetUint64(keyCurrentTerm, 0); err != nil {
			return err
		}
	}
	if err := raft.BootstrapCluster(conf, s, s, snaps, trans, c); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

// DropSuperseded deletes the whole log if the newest snapshot supersedes it, and reports whether it
// did. index and term describe that snapshot, and are zero if there is none. Call it before
// raft.NewRaft.
//
// A log is superseded if it ends before the snapshot, or has an entry of another term at the
// snapshot's index. Raft deletes such a log after it installs a snapshot. After a crash between the
// two steps, Raft would append after a gap, or reject every AppendEntries and request the snapshot
// forever (hashicorp/raft#697).
//
// A log that starts later than the entry after the snapshot is an error, because entries are lost.
func (s *Store) DropSuperseded(index, term uint64) (bool, error) {
	s.mu.RLock()
	first, last := s.span.first, s.span.last()
	s.mu.RUnlock()
	switch {
	case last == 0 || first == index+1:
		return false, nil
	case first > index+1:
		return false, dataLostError(s.cfg.Path, "the log begins at entry %d and the newest snapshot ends at %d, entries in between are lost",
			first, index)
	case last >= index:
		var l raft.Log
		if err := s.GetLog(index, &l); err != nil {
			return false, err
		}
		if l.Term == term {
			return false, nil
		}
	}
	if err := s.RaiseFloor(index); err != nil {
		return false, err
	}
	return true, s.DeleteRange(first, last)
}
