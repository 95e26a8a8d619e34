package apply

import (
	"encoding/binary"
	"fmt"

	"github.com/taskraft/taskraft/fsm"
)

// A restore is a series of log entries: the parts of the backup file, followed by a commit. Their
// format is frozen, and integers are big-endian:
//
//	part     0xFF, 1, 16 bytes id, 8 bytes offset in the file, data
//	commit   0xFF, 2, 16 bytes id, 8 bytes size of the file, 8 bytes Unix nanoseconds, 1 byte flags
//
// A part at offset 0 discards all earlier parts, so an empty part at offset 0 abandons a restore. A
// master that predates these entries interprets 0xFF as a newer format of the state machine's
// entries.
const (
	restoreMagic       = 0xFF
	restoreKindPart    = 1
	restoreKindCommit  = 2
	restoreHeaderBytes = 2 + len(RestoreID{}) + 8

	flagKeepTokens = 1 << 0
	flagPaused     = 1 << 1

	RestorePartBytes = 256 << 10
)

// RestoreID identifies a restore. Retries of the restore have the same id.
type RestoreID [16]byte

// RestoreEntry is a log entry of a restore: either a part of the backup file, or the commit.
type RestoreEntry struct {
	ID RestoreID
	// Offset is the position of Data in the backup file. In a commit entry, which has no data, it
	// is the size of the file.
	Offset int64
	Data   []byte

	Commit             bool
	Now                int64 // the cluster's time
	KeepTokens, Paused bool
}

// IsRestoreEntry reports whether the data of a Raft command is an entry of a restore, as opposed to
// an entry for the state machine.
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

// decodeRestoreEntry is the inverse of Encode. The result's Data aliases b. The error wraps
// fsm.ErrCorrupt or fsm.ErrNewer.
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
		e.KeepTokens = rest[8]&flagKeepTokens != 0
		e.Paused = rest[8]&flagPaused != 0
	default:
		return RestoreEntry{}, fmt.Errorf("restore entry of kind %d: %w", b[1], fsm.ErrNewer)
	}
	return e, nil
}
