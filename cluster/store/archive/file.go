package archive

import (
	"errors"
	"io"
	"math"
	"os"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// An archive file is a segment whose owner is the cluster ID. The first byte of a block's body is
// the block's kind. Each batch is written as a filter block followed by a block of records. A
// closed file ends with a directory, a summary and an end block.
const (
	kindFilter    = 'f' // the blockInfo, then the Bloom filter
	kindRaw       = 'r' // the records
	kindZstd      = 'z' // the records, compressed
	kindDirectory = 'd' // every blockInfo, each preceded by its two offsets
	kindSummary   = 's' // the encoded fileSummary
	kindEnd       = 'e' // empty; From and To are the offsets of the kindDirectory and kindSummary blocks

	endBlockSize = segment.BlockHeaderSize + 1
	fileSuffix   = ".tasks"
)

var (
	fileFormat  = segment.Format{Magic: "taskraft-archive\n", Version: 1}
	seriesNames = [fsm.SeriesCount]string{"succeeded", "failed", "values"}
)

// fileSummary describes a file's contents. For a closed file, it is the only description that stays
// in memory.
type fileSummary struct {
	recordBounds
	covers    spans
	rawBlocks uint64 // the number of blocks that are yet to be compressed
}

func (s *fileSummary) add(e *blockInfo, kind byte) {
	s.merge(&e.recordBounds)
	s.covers = s.covers.Plus(e.Span)
	if kind == kindRaw {
		s.rawBlocks++
	}
}

func (s *fileSummary) append(to []byte) []byte {
	to = appendNumbers(s.recordBounds.append(to), s.rawBlocks)
	for _, x := range s.covers {
		to = appendNumbers(to, x.From, x.To)
	}
	return to
}

func (s *fileSummary) read(c *segment.Cursor) {
	s.recordBounds.read(c)
	for s.rawBlocks = c.Number(); len(c.Rest) > 0; {
		s.covers = append(s.covers, Span{From: c.Number(), To: c.Number()})
	}
}

// archiveFile is the in-memory state of one file. Archive.mu guards all fields except path and
// series.
type archiveFile struct {
	path   string
	series fsm.Series
	fileSummary
	size int64
	// entries indexes the blocks of a file that has not been closed. It is nil for a closed file,
	// which stores that index in its trailer.
	entries []blockInfo
	growing bool // the writer is appending to the file

	erasureCount uint64 // erasureCount is how many of the cluster's deletions have been applied to the file.
	corrupt      bool
	// unreadable is set if the disk reports errors. The file's records are then fetched again
	// before the file is removed.
	unreadable  bool
	verifiedAt  time.Time
	rewrittenAt time.Time
	retryAt     time.Time // when the maintainer may retry after a failure
}

// fileHandle is an open archive file. Its contents stay the same even if the file is rewritten or
// removed.
type fileHandle struct {
	*os.File
	size int64
}

func openHandle(path string) (fileHandle, error) {
	f, err := os.Open(path)
	if err != nil {
		return fileHandle{}, err
	}
	info, err := f.Stat()
	if err != nil {
		return fileHandle{}, errors.Join(err, f.Close())
	}
	return fileHandle{f, info.Size()}, nil
}

// blockReader reads blocks into reusable buffers. A method's result is valid until the next call.
type blockReader struct {
	block  segment.Block
	codec  segment.Codec
	raw    []byte
	tasks  fsm.Unpacker
	packer recordPacker
}

// readBody reads the block at offset, which must be of the given kind, and returns a cursor over
// its contents.
func (x *blockReader) readBody(s fileHandle, offset int64, kind byte) (*segment.Cursor, error) {
	if offset < 0 {
		return nil, segment.ErrDamaged
	}
	if err := x.block.Read(s, offset, s.size); err != nil {
		return nil, err
	}
	if len(x.block.Body) == 0 || x.block.Body[0] != kind {
		return nil, segment.ErrDamaged
	}
	return &segment.Cursor{Rest: x.block.Body[1:]}, nil
}

// readTrailer reads the directory or the summary of a closed file.
func (x *blockReader) readTrailer(s fileHandle, kind byte) (*segment.Cursor, error) {
	if _, err := x.readBody(s, s.size-endBlockSize, kindEnd); err != nil {
		return nil, err
	}
	if kind == kindDirectory {
		return x.readBody(s, int64(x.block.From), kind)
	}
	return x.readBody(s, int64(x.block.To), kind)
}

// readDirectory returns the index of a file's blocks, which a closed file stores in its trailer.
//
// If the file was still open for writing when the caller selected it, the caller passes the
// in-memory index as unclosed. That index is used only if the trailer has no intact index, because
// the file may since have been closed or even rewritten.
//
// salvaged reports that the stored index is corrupt and the file was scanned instead, so entries
// may be missing.
func (x *blockReader) readDirectory(s fileHandle, unclosed []blockInfo) (entries []blockInfo, salvaged bool, err error) {
	c, err := x.readTrailer(s, kindDirectory)
	switch {
	case isCorruption(err) && len(unclosed) > 0:
		return unclosed, false, nil
	case isCorruption(err):
		var f archiveFile
		err = x.scan(s, &f)
		return f.entries, true, err
	case err != nil:
		return nil, false, err
	}
	for len(c.Rest) > 0 {
		e := blockInfo{filterAt: int64(c.Number()), recordsAt: int64(c.Number())}
		e.read(c)
		entries = append(entries, e)
	}
	return entries, false, c.Err
}

// isCorruption distinguishes corrupt bytes from a read error, which may be transient.
func isCorruption(err error) bool { return errors.Is(err, segment.ErrDamaged) }

func (x *blockReader) readFilter(s fileHandle, e *blockInfo) (bloomFilter, error) {
	c, err := x.readBody(s, e.filterAt, kindFilter)
	if err != nil {
		return nil, err
	}
	new(blockInfo).read(c)
	if len(c.Rest) < 8 {
		return nil, segment.ErrDamaged
	}
	return c.Rest, nil
}

// readRecords reads a block of records, and returns them in the encoding of a recordBatch.
func (x *blockReader) readRecords(r io.ReaderAt, offset, size int64) (raw []byte, err error) {
	if err := x.block.Read(r, offset, size); err != nil {
		return nil, err
	}
	return x.unpack(&x.block)
}

// unpack is like readRecords for a block that has already been read.
func (x *blockReader) unpack(k *segment.Block) (raw []byte, err error) {
	switch body := k.Body; {
	case len(body) > 0 && body[0] == kindRaw:
		return body[1:], nil
	case len(body) > 0 && body[0] == kindZstd:
		x.raw, err = x.codec.Decompress(x.raw[:0], body[1:])
		return x.raw, err
	}
	return nil, segment.ErrDamaged
}

// forEachInBlock visits all records of the block that readRecords has just returned.
func (x *blockReader) forEachInBlock(raw []byte, visit func(Record)) error {
	return forEachRecord(&x.tasks, raw, x.block.From, 0, math.MaxUint64, visit)
}

// scan fills in f by reading all of the file's intact blocks of records, instead of the index in
// its trailer. It sets f.size to the end of the last such block.
func (x *blockReader) scan(s fileHandle, f *archiveFile) error {
	_, begin, err := fileFormat.ReadHeader(s)
	if err != nil && !isCorruption(err) {
		return err
	}
	var e blockInfo
	f.corrupt, err = segment.Salvage(s, begin, s.size, func(offset int64, k *segment.Block) {
		if len(k.Body) > 0 && k.Body[0] == kindFilter {
			c := segment.Cursor{Rest: k.Body[1:]}
			e.read(&c)
			if c.Err == nil {
				e.filterAt, e.recordsAt = offset, offset+k.Size()
			}
			return
		}
		// No intact filter block precedes this block, so rebuild its blockInfo from its records.
		// The blocks of the trailer also get here, and are skipped because they do not unpack.
		if e.recordsAt != offset || len(k.Body) == 0 {
			e = blockInfo{From: k.From, To: k.To, recordsAt: offset}
			raw, err := x.unpack(k)
			if err != nil || forEachRecord(&x.tasks, raw, k.From, 0, math.MaxUint64, func(r Record) { e.add(r.Task) }) != nil {
				return
			}
		}
		f.fileSummary.add(&e, k.Body[0])
		f.entries, f.size = append(f.entries, e), offset+k.Size()
	})
	return err
}
