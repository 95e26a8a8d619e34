package events

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"

	format "github.com/taskraft/taskraft/cluster/store/segment"
)

// A segment is named by the first entry that it covers. A block has the records of the entries from
// From to To, and counts their events. The next block begins behind it. A tail that does not fit is cut
// off when the ring opens.

const (
	segmentSuffix     = ".events"
	indexSpacingBytes = 64 << 10
)

// Format is the format of the ring's files.
var Format = format.Format{Magic: "taskraft-events\n", Version: 1}

// segment is a file of the ring. Ring.mu guards what changes.
type segment struct {
	path         string
	from         uint64 // first entry that it covers
	to           uint64
	firstBlockAt int64         // where the first block is
	size         int64         // of what readers may see
	index        []blockOffset // places of some blocks, from the first on; nil: not looked for yet

	replacing bool // its file may have other contents by now
}

// blockOffset is where the block that begins with an entry is.
type blockOffset struct {
	from   uint64
	offset int64
}

func segmentPath(dir string, from uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", from, segmentSuffix))
}

// parseSegmentName reads the first entry out of a file's name.
func parseSegmentName(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	from, err := strconv.ParseUint(digits, 10, 64)
	return from, ok && err == nil && len(digits) == 20
}

// openSegment reads a segment's header and nothing more.
func openSegment(path, owner string, from uint64) (*segment, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h, begin, err := Format.ReadHeader(f)
	if err != nil {
		return nil, err
	}
	if h != (format.Header{Owner: owner, From: from}) {
		return nil, fmt.Errorf("%w: it belongs to another master", format.ErrDamaged)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return &segment{path: path, from: from, to: from - 1, firstBlockAt: begin, size: info.Size()}, nil
}

// scan reads all blocks up to the end of the file, or the first that is not whole or
// does not follow the one before. It returns the last entry and where its block ends.
func (seg *segment) scan(f io.ReaderAt, size int64) (to uint64, end int64, offsets []blockOffset, err error) {
	to = seg.from - 1
	end, err = format.Scan(f, seg.firstBlockAt, size, func(offset int64, k *format.Block) bool {
		if k.From != to+1 || k.To < to {
			return false
		}
		offsets, to = addToIndex(offsets, k.From, offset), k.To
		return true
	})
	if errors.Is(err, format.ErrDamaged) {
		err = nil
	}
	return to, end, offsets, err
}

// addToIndex notes where a block is, unless one shortly before is noted.
func addToIndex(offsets []blockOffset, from uint64, offset int64) []blockOffset {
	if n := len(offsets); n > 0 && offset-offsets[n-1].offset < indexSpacingBytes {
		return offsets
	}
	return append(offsets, blockOffset{from, offset})
}

// seekOffset returns a place at or before the block of an entry.
func seekOffset(offsets []blockOffset, index uint64) int64 {
	return offsets[max(sort.Search(len(offsets), func(i int) bool { return offsets[i].from > index })-1, 0)].offset
}
