package logcodec

import (
	"encoding/binary"
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Format is the version of the entry header, and the first byte of an entry. It must never be 255.
// Package cluster uses that first byte for the log entries that carry a backup while it is being
// restored.
const Format = 1

// headerSize is the length of an encoded Header in bytes. It is part of the frozen format.
const headerSize = 1 + 2 + 8 + 8

// Header is the start of every entry. Its encoding is frozen: 1 byte for the format, 2 bytes for
// the feature level, 8 bytes for the term and 8 bytes for the time, all big-endian.
type Header struct {
	Level uint16
	Term  uint64 // the proposer's term; the entry is a no-op if Raft appends it in another term
	Now   int64  // the state machine's clock in Unix nanoseconds; always positive
}

// Entry is one log entry. It has a header, and commands that are applied in order.
type Entry struct {
	Header
	Commands []*fsmpb.Command
}

// EncodeEntry appends the encoding of an entry to dst. Equal entries have equal encodings. It
// returns an error for a command without a kind and for an entry larger than base.MaxEntry, because
// DecodeEntry would reject both.
func EncodeEntry(dst []byte, e *Entry) ([]byte, error) {
	for i, c := range e.Commands {
		if c.GetKind() == nil {
			return nil, fmt.Errorf("encode command %d: no kind", i)
		}
	}
	start := len(dst)
	dst = append(dst, Format)
	dst = binary.BigEndian.AppendUint16(dst, e.Level)
	dst = binary.BigEndian.AppendUint64(dst, e.Term)
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.Now))
	dst, err := appendCommands(dst, e.Commands)
	if err != nil {
		return nil, fmt.Errorf("encode entry: %w", err)
	}
	if n := len(dst) - start; n > base.MaxEntry {
		return nil, fmt.Errorf("encode entry: %d bytes, limit %d", n, base.MaxEntry)
	}
	return dst, nil
}

// DecodeEntry decodes an entry. It returns base.ErrNewer for an unknown format, level, kind, enum
// value or field, and base.ErrCorrupt for any other invalid input. The entry does not alias b.
func DecodeEntry(b []byte) (*Entry, error) { return new(Decoder).Entry(b) }

// Entry decodes an entry like DecodeEntry. The result is valid until the next Reset.
func (d *Decoder) Entry(b []byte) (*Entry, error) {
	if len(b) == 0 || b[0] == 0 {
		return nil, fmt.Errorf("entry of %d bytes: %w", len(b), base.ErrCorrupt)
	}
	if b[0] > Format {
		return nil, fmt.Errorf("entry format %d: %w", b[0], base.ErrNewer)
	}
	if len(b) < headerSize || len(b) > base.MaxEntry {
		return nil, fmt.Errorf("entry of %d bytes: %w", len(b), base.ErrCorrupt)
	}
	e := &Entry{
		Level: binary.BigEndian.Uint16(b[1:]),
		Term:  binary.BigEndian.Uint64(b[3:]),
		Now:   int64(binary.BigEndian.Uint64(b[11:])),
	}
	if e.Level > Level {
		return nil, fmt.Errorf("entry of feature level %d: %w", e.Level, base.ErrNewer)
	}
	if e.Level == 0 || e.Now <= 0 { // the state machine uses time 0 for "not set"
		return nil, fmt.Errorf("entry header: %w", base.ErrCorrupt)
	}
	cmds, err := d.decodeCommands(b[headerSize:])
	if err != nil {
		return nil, err
	}
	e.Commands = cmds
	return e, nil
}
