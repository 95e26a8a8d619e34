package snapshots

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/hashicorp/raft"
)

// snapshotNamePattern matches Raft's names for snapshot directories: term, index and time.
var snapshotNamePattern = regexp.MustCompile(`^\d+-\d+-\d+$`)

// maxMetaBytes limits how much of a snapshot's meta.json is read. Any valid file is far smaller.
const maxMetaBytes = 1 << 20

// List implements raft.SnapshotStore. It returns the retained snapshots, newest first.
//
// Raft's own store treats every directory with a meta.json as a snapshot, and opens and removes it
// by the id in that file. In another program's meta.json the id is empty, so Raft would remove all
// snapshots. Store therefore lists and removes snapshots itself.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	list, _, err := s.scan()
	return list[:min(len(list), RetainedSnapshots)], err
}

// scan returns all snapshots, newest first, and the names of everything else in their directory.
func (s *Store) scan() (list []*raft.SnapshotMeta, unknown []string, err error) {
	entries, err := os.ReadDir(s.path)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		if meta := s.readMeta(e); meta != nil {
			list = append(list, meta)
		} else {
			unknown = append(unknown, e.Name())
		}
	}
	slices.SortFunc(list, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return list, unknown, nil
}

// readMeta returns the metadata of a snapshot. It returns nil unless e is a snapshot's directory
// with its original name and an intact meta.json.
func (s *Store) readMeta(e os.DirEntry) *raft.SnapshotMeta {
	if !e.IsDir() || !snapshotNamePattern.MatchString(e.Name()) {
		return nil
	}
	f, err := os.Open(filepath.Join(s.path, e.Name(), "meta.json"))
	if err != nil {
		return nil
	}
	defer f.Close()
	meta := new(raft.SnapshotMeta)
	err = json.NewDecoder(io.LimitReader(f, maxMetaBytes)).Decode(meta)
	if err != nil || meta.ID != e.Name() || meta.Version < raft.SnapshotVersionMin || meta.Version > raft.SnapshotVersionMax {
		return nil
	}
	if seal := readSeal(filepath.Join(s.path, e.Name())); seal != "" && seal != computeSeal(meta) {
		return nil
	}
	return meta
}

// removeOld removes the snapshots that List no longer returns.
func (s *Store) removeOld() error {
	return s.removeUnless(func(position int, _ *raft.SnapshotMeta) bool { return position < RetainedSnapshots })
}

// removeReplaced removes the snapshots that are older than the one written last. That one is not
// always the newest, because Raft starts from an older snapshot if the newest is corrupt.
func (s *Store) removeReplaced() error {
	last, passed := s.lastWritten.Load(), false
	return s.removeUnless(func(_ int, meta *raft.SnapshotMeta) bool {
		keep := !passed
		passed = passed || (last != nil && meta.ID == *last)
		return keep
	})
}

// removeUnless removes the snapshots for which keep returns false. The newest snapshot has position
// 0.
func (s *Store) removeUnless(keep func(position int, meta *raft.SnapshotMeta) bool) error {
	list, _, err := s.scan()
	for position, meta := range list {
		if !keep(position, meta) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.path, meta.ID)))
		}
	}
	if err != nil {
		return fmt.Errorf("remove old snapshots: %w", err)
	}
	return nil
}

// logUnknownFiles logs the entries of the snapshots directory that are not snapshots. They are
// another program's files, or snapshots whose meta.json is corrupt.
func (s *Store) logUnknownFiles(log *slog.Logger) {
	const maxShown = 10
	if _, unknown, _ := s.scan(); len(unknown) > 0 { // Open has already reported any error of the scan
		log.Warn("ignoring files that are not readable snapshots",
			slog.String("dir", s.path), slog.Int("count", len(unknown)), slog.Any("names", unknown[:min(len(unknown), maxShown)]))
	}
}

// RetainedSnapshots is how many snapshots are kept on disk.
const RetainedSnapshots = 2
