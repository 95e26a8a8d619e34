package snapshots

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// Raft's checksum covers only state.bin. A flipped bit in meta.json could turn a voter into a
// non-voter, and so change what a restarted master considers a quorum. A snapshot's seal is a
// checksum of the fields of meta.json. The seal's file holds two copies, so that a corrupt seal is
// recognized and does not invalidate an intact snapshot. Snapshots of older versions have no seal.

const (
	SealName  = "meta.crc" // the name of the seal's file in a snapshot's directory
	sealBytes = 9
)

func computeSeal(meta *raft.SnapshotMeta) string {
	b := fmt.Appendln(nil, int(meta.Version), meta.Index, meta.Term, meta.ConfigurationIndex)
	for _, s := range meta.Configuration.Servers {
		b = fmt.Appendln(b, int(s.Suffrage), s.ID, s.Address)
	}
	return fmt.Sprintf("%08x\n", crc32.ChecksumIEEE(b))
}

// writeSeal writes a snapshot's seal. It does not sync, because a seal that is torn by a power cut
// counts as absent.
func writeSeal(dir string, meta *raft.SnapshotMeta) error {
	seal := computeSeal(meta)
	return os.WriteFile(filepath.Join(dir, SealName), []byte(seal+seal), 0o600)
}

// readSeal returns a snapshot's seal, or "" if the seal is absent or corrupt.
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

// removeUnreadable removes the snapshots with a corrupt meta.json that are superseded by a new
// snapshot up to index. Their seal distinguishes them from another program's directories.
func (s *Store) removeUnreadable(index uint64) {
	_, unknown, err := s.scan()
	for _, name := range unknown {
		var term, last uint64
		_, parseErr := fmt.Sscanf(name, "%d-%d-", &term, &last)
		dir := filepath.Join(s.path, name)
		// The new snapshot is unreadable too if the process is out of file descriptors.
		if parseErr == nil && last <= index && name != *s.lastWritten.Load() && snapshotNamePattern.MatchString(name) && readSeal(dir) != "" {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	if err != nil {
		s.log.Warn("failed to remove damaged snapshots", "err", err)
	}
}
