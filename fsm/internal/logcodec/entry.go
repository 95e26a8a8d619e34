package logcodec

import (
	"encoding/binary"
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Format is the version of the entry header. It is never 255, because package cluster begins the entries of a restore
// with that byte.
const Format = 1

// headerSize is the length of the encoded Header; frozen.
const headerSize = 1 + 2 + 8 + 8

// Header opens every entry. Its encoding is frozen: 1 byte format, 2 bytes
// feature level, 8 bytes term, 8 bytes now, all big-endian.
type Header struct {
	Level uint16
	Term  uint64 // the proposer's term; another raft term makes the entry a no-op
	Now   int64  // the state machine's clock, Unix nanoseconds, > 0
}

// Entry is one log entry: a header and commands, which are applied in their order.
type Entry struct {
	Header
	Commands []*fsmpb.Command
}

// EncodeEntry appends the entry's bytes to dst. Equal entries give equal bytes. It fails on a command without a kind
// and on an entry above base.MaxEntry, which DecodeEntry would reject.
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

// DecodeEntry reads an entry. It rejects unknown formats, levels, kinds, enum
// values and fields with ErrNewer, anything else with ErrCorrupt. The entry does
// not alias b.
func DecodeEntry(b []byte) (*Entry, error) { return new(Decoder).Entry(b) }

// Entry reads an entry as DecodeEntry does; it is valid until Reset.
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
	e := &Entry{Header: Header{
		Level: binary.BigEndian.Uint16(b[1:]),
		Term:  binary.BigEndian.Uint64(b[3:]),
		Now:   int64(binary.BigEndian.Uint64(b[11:])),
	}}
	if e.Level > Level {
		return nil, fmt.Errorf("entry of feature level %d: %w", e.Level, base.ErrNewer)
	}
	if e.Level == 0 || e.Now <= 0 { // a time of zero means none
		return nil, fmt.Errorf("entry header: %w", base.ErrCorrupt)
	}
	cmds, err := d.decodeCommands(b[headerSize:])
	if err != nil {
		return nil, err
	}
	e.Commands = cmds
	return e, nil
}
