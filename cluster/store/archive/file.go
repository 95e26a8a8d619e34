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

// A file is a segment whose owner is the cluster. The first byte of a block's body is its kind. Each batch
// becomes a filter block and a block of records. A closed file ends with three more blocks.
const (
	kindFilter    = 'f' // the entry, then the Bloom filter
	kindRaw       = 'r' // the records
	kindZstd      = 'z' // the records, compressed
	kindDirectory = 'd' // every entry, behind its two offsets
	kindSummary   = 's' // the summary
	kindEnd       = 'e' // nothing; From and To are the offsets of the directory and the summary

	endSize = segment.BlockHeaderSize + 1
	suffix  = ".tasks"
)

var (
	format      = segment.Format{Magic: "taskraft-archive\n", Version: 1}
	seriesNames = [fsm.SeriesCount]string{"succeeded", "failed", "values"}
)

// summary is all that memory holds of a closed file's contents.
type summary struct {
	bounds
	covers spans
	raw    uint64 // the number of blocks that are yet to be compressed
}

func (s *summary) add(e *entry, kind byte) {
	s.join(&e.bounds)
	s.covers = s.covers.Plus(e.Span)
	if kind == kindRaw {
		s.raw++
	}
}

func (s *summary) append(to []byte) []byte {
	to = appendNumbers(s.bounds.append(to), s.raw)
	for _, x := range s.covers {
		to = appendNumbers(to, x.From, x.To)
	}
	return to
}

func (s *summary) read(c *segment.Cursor) {
	s.bounds.read(c)
	for s.raw = c.Number(); len(c.Rest) > 0; {
		s.covers = append(s.covers, Span{From: c.Number(), To: c.Number()})
	}
}

// file is a file of the archive. Archive.mu guards all but its path and series.
type file struct {
	path   string
	series fsm.Series
	summary
	size    int64
	entries []entry // of a file that was not closed, and so has no directory
	growing bool    // the writer has it

	erased     uint64 // it has no record that this many erasures have deleted
	damaged    bool
	unreadable bool // the disk reports errors, so its records are fetched again before it goes
	verified   time.Time
	rewritten  time.Time
	retryAt    time.Time // after the keeper has failed on it
}

// source is an open file. It stays the same, even if the file is rewritten or removed.
type source struct {
	*os.File
	size int64
}

func openSource(path string) (source, error) {
	f, err := os.Open(path)
	if err != nil {
		return source{}, err
	}
	info, err := f.Stat()
	if err != nil {
		return source{}, errors.Join(err, f.Close())
	}
	return source{f, info.Size()}, nil
}

// reader has the memory for reading. What a method returns is valid until the next call.
type reader struct {
	block  segment.Block
	codec  segment.Codec
	raw    []byte
	tasks  fsm.Unpacker
	packer packer
}

// body reads a block of one kind.
func (x *reader) body(s source, offset int64, kind byte) (*segment.Cursor, error) {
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

// trailer reads the directory or the summary of a closed file.
func (x *reader) trailer(s source, kind byte) (*segment.Cursor, error) {
	if _, err := x.body(s, s.size-endSize, kindEnd); err != nil {
		return nil, err
	}
	if kind == kindDirectory {
		return x.body(s, int64(x.block.From), kind)
	}
	return x.body(s, int64(x.block.To), kind)
}

// directory returns the entries of a file. unclosed are those that it had if it was not closed. It may have
// been closed, and even rewritten, since then. salvaged means that the directory is damaged, so entries may be missing.
func (x *reader) directory(s source, unclosed []entry) (entries []entry, salvaged bool, err error) {
	c, err := x.trailer(s, kindDirectory)
	switch {
	case isDamage(err) && len(unclosed) > 0:
		return unclosed, false, nil
	case isDamage(err):
		var f file
		err = x.scan(s, &f)
		return f.entries, true, err
	case err != nil:
		return nil, false, err
	}
	for len(c.Rest) > 0 {
		e := entry{filterAt: int64(c.Number()), recordsAt: int64(c.Number())}
		e.read(c)
		entries = append(entries, e)
	}
	return entries, false, c.Err
}

// isDamage tells wrong bytes from a failure to read them, which may pass.
func isDamage(err error) bool { return errors.Is(err, segment.ErrDamaged) }

func (x *reader) filter(s source, e *entry) (bloom, error) {
	c, err := x.body(s, e.filterAt, kindFilter)
	if err != nil {
		return nil, err
	}
	if new(entry).read(c); len(c.Rest) < 8 {
		return nil, segment.ErrDamaged
	}
	return c.Rest, nil
}

// records returns a block of records as a batch has them.
func (x *reader) records(r io.ReaderAt, offset, size int64) (raw []byte, err error) {
	if err := x.block.Read(r, offset, size); err != nil {
		return nil, err
	}
	return x.unpack(&x.block)
}

// unpack is records for a block that has been read.
func (x *reader) unpack(k *segment.Block) (raw []byte, err error) {
	switch body := k.Body; {
	case len(body) > 0 && body[0] == kindRaw:
		return body[1:], nil
	case len(body) > 0 && body[0] == kindZstd:
		x.raw, err = x.codec.Decompress(x.raw[:0], body[1:])
		return x.raw, err
	}
	return nil, segment.ErrDamaged
}

// each visits all records of the block that records has just returned.
func (x *reader) each(raw []byte, visit func(Record)) error {
	return eachRecord(&x.tasks, raw, x.block.From, 0, math.MaxUint64, visit)
}

// scan describes a file without its directory, by all its intact blocks of records. Its size is then where the
// last of them ends.
func (x *reader) scan(s source, f *file) error {
	_, begin, err := format.ReadHeader(s)
	if err != nil && !isDamage(err) {
		return err
	}
	var e entry
	f.damaged, err = segment.Salvage(s, begin, s.size, func(offset int64, k *segment.Block) {
		if len(k.Body) > 0 && k.Body[0] == kindFilter {
			c := segment.Cursor{Rest: k.Body[1:]}
			if e.read(&c); c.Err == nil {
				e.filterAt, e.recordsAt = offset, offset+k.Size()
			}
			return
		}
		if e.recordsAt != offset || len(k.Body) == 0 { // it has lost its filter, or belongs to the trailer
			e = entry{Span: Span{From: k.From, To: k.To}, recordsAt: offset}
			raw, err := x.unpack(k)
			if err != nil || eachRecord(&x.tasks, raw, k.From, 0, math.MaxUint64, func(r Record) { e.add(r.Task) }) != nil {
				return
			}
		}
		f.summary.add(&e, k.Body[0])
		f.entries, f.size = append(f.entries, e), offset+k.Size()
	})
	return err
}
