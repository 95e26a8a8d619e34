package snapshots

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// A snapshot's seal is a checksum of the fields of its meta.json, stored in a separate file. It is
// needed because Raft's own checksum covers only state.bin. A flipped bit in meta.json could turn a
// voter into a non-voter, and so change what a restarted master considers a quorum.
//
// The file holds two copies of the seal, so that a corrupt seal is recognized and does not
// invalidate an intact snapshot. Snapshots of older versions have no seal.

const (
	// SealName is the file in a snapshot's directory that holds the checksum of meta.json.
	SealName  = "meta.crc"
	sealBytes = 9
)

func computeSeal(meta *raft.SnapshotMeta) string {
	b := fmt.Appendln(nil, int(meta.Version), meta.Index, meta.Term, meta.ConfigurationIndex)
	for _, s := range meta.Configuration.Servers {
		b = fmt.Appendln(b, int(s.Suffrage), s.ID, s.Address)
	}
	return fmt.Sprintf("%08x\n", crc32.ChecksumIEEE(b))
}

// writeSeal writes the checksum of a snapshot's metadata to the file SealName. It does not sync the
// file, because a file that is torn by a power cut is treated as absent.
func writeSeal(dir string, meta *raft.SnapshotMeta) error {
	seal := computeSeal(meta)
	return os.WriteFile(filepath.Join(dir, SealName), []byte(seal+seal), 0o600)
}

// readSeal returns the stored checksum of a snapshot's metadata, or "" if the file SealName is
// absent or corrupt.
func readSeal(dir string) string {
	path := filepath.Join(dir, SealName)
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Size() != 2*sealBytes {
		return ""
	}
	b, _ := os.ReadFile(path)
	if len(b) != 2*sealBytes || b[sealBytes-1] != '\n' || string(b[:sealBytes]) != string(b[sealBytes:]) {
		return ""
	}
	return string(b[:sealBytes])
}

// removeUnreadable removes the snapshots whose meta.json is corrupt, once a new snapshot up to
// index has superseded them. It only removes directories with an intact SealName file, so that it
// never removes another program's directory.
func (s *Store) removeUnreadable(index uint64) {
	_, unknown, err := s.scan()
	for _, name := range unknown {
		var term, last uint64
		_, parseErr := fmt.Sscanf(name, "%d-%d-", &term, &last)
		dir := filepath.Join(s.path, name)
		// Never remove the snapshot that was just written. It appears unreadable too if the process
		// is out of file descriptors.
		if parseErr == nil && last <= index && name != *s.lastWritten.Load() && snapshotNamePattern.MatchString(name) && readSeal(dir) != "" {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	if err != nil {
		s.log.Warn("failed to remove damaged snapshots", "err", err)
	}
}
