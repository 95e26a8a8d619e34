package chain

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/klauspost/compress/zstd"

	"github.com/taskraft/taskraft/cluster/store/backup"
)

const (
	entryHeaderBytes = 8 + 8 + 4
	// maxLogFileBytes is the uncompressed size at which a log file accepts no more entries.
	maxLogFileBytes = 16 << 20
)

// Entry is a committed log entry.
type Entry struct {
	Index, Term uint64
	Data        []byte // input for fsm.DecodeEntry; empty if the entry is not for the state machine
}

func (e Entry) appendHeader(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.Index), e.Term)
	return binary.BigEndian.AppendUint32(b, uint32(len(e.Data)))
}

// fingerprint returns a checksum of the entry. It includes the data, because masters that start
// from old copies of their data reuse indexes and terms.
func (e Entry) fingerprint() uint32 {
	return crc32.Update(crc32.ChecksumIEEE(e.appendHeader(nil)), crc32.IEEETable, e.Data)
}

// readEntries verifies a whole log file and returns its entries.
func (r Repository) readEntries(ctx context.Context, f File) ([]Entry, error) {
	var compressed bytes.Buffer
	if err := r.Read(ctx, f, &compressed); err != nil {
		return nil, err
	}
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(4*maxLogFileBytes))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	b, err := z.DecodeAll(compressed.Bytes(), nil)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w: %w", f.Name(), backup.ErrDamaged, err)
	}
	var all []Entry
	for index := f.First; index <= f.Last; index++ {
		if len(b) < entryHeaderBytes || binary.BigEndian.Uint64(b) != index || int64(binary.BigEndian.Uint32(b[16:])) > int64(len(b)-entryHeaderBytes) {
			return nil, fmt.Errorf("read %s: %w: entry %d is missing", f.Name(), backup.ErrDamaged, index)
		}
		end := entryHeaderBytes + int(binary.BigEndian.Uint32(b[16:]))
		all = append(all, Entry{Index: index, Term: binary.BigEndian.Uint64(b[8:]), Data: b[entryHeaderBytes:end]})
		b = b[end:]
	}
	return all, nil
}
