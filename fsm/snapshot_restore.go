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

// Restore reads a snapshot into a new Machine, and returns nil on any error. It returns ErrNewer if
// a newer version wrote the snapshot, and ErrCorrupt if the snapshot is truncated or inconsistent.
// Other errors come from r. Memory use is proportional to the bytes that r actually contains,
// whatever its length fields claim.
func Restore(r io.Reader) (*Machine, error) { return (*Spill)(nil).Restore(r) }

// Restore is like the function Restore, but the Machine spills to disk, starting while the snapshot
// is read.
func (s *Spill) Restore(r io.Reader) (_ *Machine, err error) {
	defer func() {
		if lost := asSpillError(recover()); lost != nil {
			err = packed.WrapCorrupt(lost.Err)
		}
	}()
	l := newSnapshotLoader(s)
	if err := l.read(r); err != nil {
		return nil, err
	}
	l.m.Spill(s)
	l.m.setStoresExclusive(false)
	return l.m, nil
}

// read loads a full snapshot, or a local snapshot if Spill.Open is set.
func (l *snapshotLoader) read(r io.Reader) (err error) {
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
		payload, isTrailer, err := readFrame(r, &b)
		switch {
		case err != nil:
			return err
		case isTrailer:
			return l.finish(payload, r)
		}
		if err := l.loadFrame(payload); err != nil {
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

// readFrame returns the payload of the next checksummed block, or the counts of the trailer. The
// payload points into b, and is valid until the next call.
func readFrame(r io.Reader, b *bytes.Buffer) (payload []byte, isTrailer bool, err error) {
	var head [8]byte
	if err := readFull(r, head[:]); err != nil {
		return nil, false, err
	}
	n := binary.BigEndian.Uint32(head[:])
	sum := binary.BigEndian.Uint32(head[4:])
	isTrailer = n == 0
	if isTrailer {
		n = 8 * uint32(numCountedKinds)
	}
	if n > maxFrameBytes {
		return nil, false, fmt.Errorf("snapshot block of %d bytes: %w", n, ErrCorrupt)
	}
	b.Reset() // b grows with the bytes that arrive, not with the claimed length n
	if _, err := io.CopyN(b, r, int64(n)); err != nil {
		return nil, false, wrapTruncated(err)
	}
	if crc32.Checksum(b.Bytes(), base.Castagnoli) != sum {
		return nil, false, fmt.Errorf("snapshot block checksum: %w", ErrCorrupt)
	}
	return b.Bytes(), isTrailer, nil
}

func readFull(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	return wrapTruncated(err)
}

// wrapTruncated converts an early end of the input to ErrCorrupt.
func wrapTruncated(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("snapshot ends early: %w", ErrCorrupt)
	}
	return err
}
