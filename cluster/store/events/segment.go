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

// A segment file is named after the first entry that it covers. Each block holds the records of the
// entries in [From, To], and its Count field is the number of events in those records. The next
// block starts at To+1. An invalid tail is truncated when the ring opens.

const (
	segmentSuffix     = ".events"
	indexSpacingBytes = 64 << 10
)

// Format is the format of the ring's files.
var Format = format.Format{Magic: "taskraft-events\n", Version: 1}

// segment describes one of the ring's files. Ring.mu guards its mutable fields.
type segment struct {
	path         string
	from         uint64 // the first entry covered
	to           uint64
	firstBlockAt int64         // file offset of the first block
	size         int64         // the bytes that readers may read
	index        []blockOffset // a sparse index that starts with the first block; nil until built

	replacing bool // the file is being replaced, so its contents may differ
}

// blockOffset is the file offset of the block that starts at entry from.
type blockOffset struct {
	from   uint64
	offset int64
}

func segmentPath(dir string, from uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", from, segmentSuffix))
}

// parseSegmentName returns the first entry of a segment from its file name, and reports whether the
// name is a segment's.
func parseSegmentName(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	from, err := strconv.ParseUint(digits, 10, 64)
	return from, ok && err == nil && len(digits) == 20
}

// openSegment describes a segment from its header and size, without reading its blocks.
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
		return nil, fmt.Errorf("%w: it was written under another member id, for example before a rejoin", format.ErrDamaged)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return &segment{path: path, from: from, to: from - 1, firstBlockAt: begin, size: info.Size()}, nil
}

// scan reads blocks up to size, stopping at the first that is incomplete or does not continue its
// predecessor. It returns the last entry covered, the offset at which its block ends, and a sparse
// index.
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

// addToIndex adds a block to a sparse index, unless it is within indexSpacingBytes of the last
// indexed block.
func addToIndex(offsets []blockOffset, from uint64, offset int64) []blockOffset {
	if n := len(offsets); n > 0 && offset-offsets[n-1].offset < indexSpacingBytes {
		return offsets
	}
	return append(offsets, blockOffset{from, offset})
}

// seekOffset returns the offset of an indexed block at or before the block that holds an entry.
func seekOffset(offsets []blockOffset, index uint64) int64 {
	return offsets[max(sort.Search(len(offsets), func(i int) bool { return offsets[i].from > index })-1, 0)].offset
}
