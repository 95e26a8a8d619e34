package apply

import (
	"encoding/binary"
	"fmt"

	"github.com/taskraft/taskraft/fsm"
)

// A restore is a series of log entries: the backup file in parts, and then a commit. Their format is
// frozen, and integers are big-endian:
//
//	part     0xFF, 1, 16 bytes id, 8 bytes offset in the file, data
//	commit   0xFF, 2, 16 bytes id, 8 bytes size of the file, 8 bytes Unix nanoseconds, 1 byte flags
//
// A part at offset 0 discards all earlier parts, so an empty one abandons a restore. To a master that
// does not know these entries, 0xFF is a newer format of the table's entries.
const (
	restoreMagic       = 0xFF
	restoreKindPart    = 1
	restoreKindCommit  = 2
	restoreHeaderBytes = 2 + len(RestoreID{}) + 8

	flagKeepTokens = 1 << 0
	flagPaused     = 1 << 1

	RestorePartBytes = 256 << 10
)

// RestoreID identifies one restore, with all its retries.
type RestoreID [16]byte

// RestoreEntry is a part or a commit.
type RestoreEntry struct {
	ID     RestoreID
	Offset int64 // of a commit: the size of the file
	Data   []byte

	Commit             bool
	Now                int64 // the cluster's time
	KeepTokens, Paused bool
}

// IsRestoreEntry reports whether the data of a command is part of a restore, and not for the table.
func IsRestoreEntry(b []byte) bool { return len(b) > 0 && b[0] == restoreMagic }

// Encode returns the data of the log entry.
func (e RestoreEntry) Encode() []byte {
	b := append(make([]byte, 0, restoreHeaderBytes+9+len(e.Data)), restoreMagic, restoreKindPart)
	b = binary.BigEndian.AppendUint64(append(b, e.ID[:]...), uint64(e.Offset))
	if !e.Commit {
		return append(b, e.Data...)
	}
	b[1] = restoreKindCommit
	var flags byte
	if e.KeepTokens {
		flags |= flagKeepTokens
	}
	if e.Paused {
		flags |= flagPaused
	}
	return append(binary.BigEndian.AppendUint64(b, uint64(e.Now)), flags)
}

// decodeRestoreEntry is the inverse; data aliases b. Errors: fsm.ErrCorrupt, fsm.ErrNewer.
func decodeRestoreEntry(b []byte) (RestoreEntry, error) {
	if len(b) < restoreHeaderBytes || b[1] == 0 {
		return RestoreEntry{}, fmt.Errorf("restore entry of %d bytes: %w", len(b), fsm.ErrCorrupt)
	}
	e := RestoreEntry{ID: RestoreID(b[2:]), Offset: int64(binary.BigEndian.Uint64(b[restoreHeaderBytes-8:]))}
	switch rest := b[restoreHeaderBytes:]; {
	case b[1] == restoreKindPart:
		e.Data = rest
	case b[1] == restoreKindCommit && len(rest) == 9 && rest[8]&^(flagKeepTokens|flagPaused) == 0:
		e.Commit, e.Now = true, int64(binary.BigEndian.Uint64(rest))
		e.KeepTokens, e.Paused = rest[8]&flagKeepTokens != 0, rest[8]&flagPaused != 0
	default:
		return RestoreEntry{}, fmt.Errorf("restore entry of kind %d: %w", b[1], fsm.ErrNewer)
	}
	return e, nil
}
