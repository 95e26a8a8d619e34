package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/mutant"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// An entry's checksum occupies the last checksumSize bytes of its Extensions: checksumTag, followed
// by a big-endian CRC32C. The CRC covers the index, term, type, the length and bytes of any
// extensions from other middleware, and the data. Raft replicates Extensions with the entry, so
// each follower checks the CRC that the leader computed. That detects corruption in memory or in
// transit, as well as on disk.
const checksumSize = 8

var checksumTag = [4]byte{'t', 'k', 'c', '1'}

var errNoChecksum = errors.New("no checksum")

// splitChecksum splits an entry's extensions into the part from other middleware and the CRC.
func splitChecksum(ext []byte) (rest []byte, crc uint32, ok bool) {
	n := len(ext) - checksumSize
	if n < 0 || !bytes.Equal(ext[n:n+4], checksumTag[:]) {
		return ext, 0, false
	}
	return ext[:n], binary.BigEndian.Uint32(ext[n+4:]), true
}

// checksum computes an entry's CRC. rest is the entry's extensions without the checksum.
func checksum(l *raft.Log, rest []byte) uint32 {
	var head [8 + 8 + 1 + 4]byte
	binary.BigEndian.PutUint64(head[0:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	binary.BigEndian.PutUint32(head[17:], uint32(len(rest)))
	crc := crc32.Update(0, castagnoli, head[:])
	crc = crc32.Update(crc, castagnoli, rest)
	return crc32.Update(crc, castagnoli, l.Data)
}

// addChecksum appends an entry's checksum to its extensions. If the entry has no other extensions,
// it uses the first checksumSize bytes of buf instead of allocating.
func addChecksum(l *raft.Log, buf []byte) {
	crc := checksum(l, l.Extensions)
	ext := buf[:0:checksumSize]
	if len(l.Extensions) > 0 {
		ext = slices.Clone(l.Extensions)
	}
	ext = append(ext, checksumTag[:]...)
	l.Extensions = binary.BigEndian.AppendUint32(ext, crc)
}

// verifyChecksum returns an error if an entry has no checksum, or does not match it.
func verifyChecksum(l *raft.Log) error {
	rest, stored, ok := splitChecksum(l.Extensions)
	if !ok {
		return fmt.Errorf("entry %d: %w", l.Index, errNoChecksum)
	}
	if computed := checksum(l, rest); computed != stored && !mutant.On("M21") {
		return fmt.Errorf("entry %d checksum mismatch (stored %08x, computed %08x)", l.Index, stored, computed)
	}
	return nil
}

// addValueChecksum appends a stable value's CRC32C, which also covers its key.
func addValueChecksum(key, value []byte) []byte {
	out := make([]byte, 0, len(value)+4)
	out = append(out, value...)
	return binary.BigEndian.AppendUint32(out, valueChecksum(key, value))
}

func valueChecksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// verifyValue checks a stable value's CRC, and returns the value without it.
func verifyValue(key, withChecksum []byte) ([]byte, error) {
	n := len(withChecksum) - 4
	if n < 0 {
		return nil, fmt.Errorf("stable value %q: %w", key, errNoChecksum)
	}
	value, stored := withChecksum[:n], binary.BigEndian.Uint32(withChecksum[n:])
	if computed := valueChecksum(key, value); computed != stored {
		return nil, fmt.Errorf("stable value %q checksum mismatch (stored %08x, computed %08x)", key, stored, computed)
	}
	return value, nil
}
