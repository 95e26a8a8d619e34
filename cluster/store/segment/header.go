package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrDamaged means that data is truncated or corrupt.
var ErrDamaged = errors.New("damaged segment")

// Format identifies a kind of segment.
type Format struct {
	Magic   string
	Version byte
}

// Header is the beginning of a segment.
type Header struct {
	Owner string // the master or cluster that the segment belongs to
	From  uint64 // the first position that the segment covers
}

// AppendHeader appends the header of a segment.
func (f Format) AppendHeader(b []byte, h Header) []byte {
	start := len(b)
	b = append(b, f.Magic...)
	b = append(b, f.Version)
	b = binary.BigEndian.AppendUint16(b, uint16(len(h.Owner)))
	b = append(b, h.Owner...)
	b = binary.BigEndian.AppendUint64(b, h.From)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// ReadHeader returns the header of a segment and the offset of its first block. It returns
// ErrDamaged for a file of another format or version.
func (f Format) ReadHeader(r io.ReaderAt) (h Header, begin int64, err error) {
	fixed := len(f.Magic) + 3
	b := make([]byte, fixed)
	if _, err := r.ReadAt(b, 0); err != nil {
		return h, 0, wrapEOF(err)
	}
	owner := int(binary.BigEndian.Uint16(b[fixed-2:]))
	b = make([]byte, fixed+owner+8+4)
	if _, err := r.ReadAt(b, 0); err != nil {
		return h, 0, wrapEOF(err)
	}
	h = Header{Owner: string(b[fixed : fixed+owner]), From: binary.BigEndian.Uint64(b[fixed+owner:])}
	if string(f.AppendHeader(nil, h)) != string(b) {
		return Header{}, 0, fmt.Errorf("%w: the header is invalid, or of another version", ErrDamaged)
	}
	return h, int64(len(b)), nil
}

// wrapEOF converts an end-of-file error into ErrDamaged, and returns other errors unchanged.
func wrapEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: the data is truncated", ErrDamaged)
	}
	return err
}
