package snapshots

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/fsm"
)

// ReplaceAll stores another master's snapshot. Once that snapshot is verified and durable, it
// removes all other snapshots.
func (s *Store) ReplaceAll(meta *raft.SnapshotMeta, content io.Reader, tr raft.Transport) error {
	if meta == nil {
		return errors.New("the master has sent no snapshot")
	}
	sink, err := s.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, tr)
	if err != nil {
		return err
	}
	sink.(*snapshotSink).replacesAll = true
	content = io.TeeReader(content, sink)
	if err = checkContent(content, new(fsm.Spill), func(int) bool { return true }); err == nil {
		_, err = io.Copy(io.Discard, content)
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// OpenNewest opens the newest snapshot as a full snapshot, which every master can read.
func (s *Store) OpenNewest() (*raft.SnapshotMeta, io.ReadCloser, error) {
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return nil, nil, errors.Join(errors.New("the master has no snapshot"), err)
	}
	meta, content, err := s.Open(list[0].ID)
	if err != nil {
		return nil, nil, err
	}
	if local, ok := content.(*LocalSnapshot); ok {
		defer local.Close()
		content, _, err = local.Whole()
	}
	return meta, content, err
}
