package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// Restore reads a snapshot into a new table. On any error the result is nil. ErrNewer: a newer
// version wrote it. ErrCorrupt: it is incomplete, or no table writes such bytes. Other errors are
// the reader's. Memory use is proportional to what r really contains, whatever its lengths claim.
func Restore(r io.Reader) (*Machine, error) { return (*Spill)(nil).Restore(r) }

// Restore is the function Restore for a table that spills, already while it is read.
func (s *Spill) Restore(r io.Reader) (_ *Machine, err error) {
	defer func() {
		if lost := recovered(recover()); lost != nil {
			err = packed.WrapCorrupt(lost.Err)
		}
	}()
	l := newLoader(s)
	if err := l.read(r); err != nil {
		return nil, err
	}
	l.m.Spill(s)
	l.m.holdStores(false)
	return l.m, nil
}

// read reads a whole snapshot, or a local one if its files can be opened.
func (l *loader) read(r io.Reader) (err error) {
	if l.version, err = readVersion(r); err != nil {
		return err
	}
	switch v, local := l.version, l.spill != nil && l.spill.Open != nil; {
	case v == localVersion && local:
	case v == localVersion2 && local:
		l.v2 = new(v2Loader)
	case v > snapshotVersion:
		return fmt.Errorf("snapshot version %d: %w", v, ErrNewer)
	case v == 0:
		return fmt.Errorf("snapshot version 0: %w", ErrCorrupt)
	}
	var b bytes.Buffer
	for {
		payload, end, err := readBlock(r, &b)
		switch {
		case err != nil:
			return err
		case end:
			return l.finish(payload, r)
		}
		if err := l.block(payload); err != nil {
			return err
		}
	}
}

// readVersion reads a snapshot's header.
func readVersion(r io.Reader) (uint16, error) {
	head := make([]byte, len(snapshotMagic)+2)
	if err := readFull(r, head); err != nil {
		return 0, err
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return 0, fmt.Errorf("snapshot magic: %w", ErrCorrupt)
	}
	return binary.BigEndian.Uint16(head[len(snapshotMagic):]), nil
}

// readBlock returns the payload of the next block, or the counts of the trailer. It is in b, and
// valid until the next call.
func readBlock(r io.Reader, b *bytes.Buffer) (payload []byte, end bool, err error) {
	var head [8]byte
	if err := readFull(r, head[:]); err != nil {
		return nil, false, err
	}
	n, sum := binary.BigEndian.Uint32(head[:]), binary.BigEndian.Uint32(head[4:])
	end = n == 0
	if end {
		n = 8 * uint32(countedKinds)
	}
	if n > maxFrame {
		return nil, false, fmt.Errorf("snapshot block of %d bytes: %w", n, ErrCorrupt)
	}
	b.Reset() // it grows with what arrives, not with what n claims
	if _, err := io.CopyN(b, r, int64(n)); err != nil {
		return nil, false, endsEarly(err)
	}
	if crc32.Checksum(b.Bytes(), base.Castagnoli) != sum {
		return nil, false, fmt.Errorf("snapshot block checksum: %w", ErrCorrupt)
	}
	return b.Bytes(), end, nil
}

func readFull(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	return endsEarly(err)
}

// endsEarly turns an early end of the input into ErrCorrupt.
func endsEarly(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("snapshot ends early: %w", ErrCorrupt)
	}
	return err
}
