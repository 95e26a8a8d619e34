package output

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// streamFormat names a file in a backup store. Its positions are the numbers of its blocks.
const streamFormat = "output_%016x_%016x"

func fileOf(stream string) (id fileID, ok bool) {
	_, err := fmt.Sscanf(stream, streamFormat, &id.time, &id.random)
	return id, err == nil
}

// Streams returns the blocks that this master has of each file, and those that are kept. It can wait for the disk.
func (s *Store) Streams() (have, kept map[string]segment.Spans) {
	have, kept = map[string]segment.Spans{}, map[string]segment.Spans{}
	for _, f := range s.filesWhere(func(f *file) bool { return f.blocks > 0 }) {
		name := fmt.Sprintf(streamFormat, f.id.time, f.id.random)
		have[name], kept[name] = s.blocksOf(f), segment.Between(0, fileBlocks)
	}
	return have, kept
}

func (s *Store) blocksOf(f *file) (have segment.Spans) {
	f.io.Lock()
	defer f.io.Unlock()
	if f.blocks > 0 && f.blocks == f.next {
		return segment.Between(0, f.next-1)
	}
	if s.loadIndex(f) != nil {
		return nil
	}
	for n := range f.next {
		if f.index.offsetOf(n) != 0 {
			have = append(have, segment.Span{From: n, To: n})
		}
	}
	return have.Plus()
}

// Export returns the blocks from the beginning of a span up to last. It stops at about limit bytes.
func (s *Store) Export(_ context.Context, stream string, want segment.Span, limit int) (blocks []byte, last uint64, err error) {
	id, _ := fileOf(stream)
	s.get(id, func(n uint64) bool { return n == want.From && n <= want.To }, func(k *segment.Block) bool {
		blocks, want.From = k.Append(blocks), want.From+1
		return len(blocks) < limit
	})
	if len(blocks) == 0 {
		return nil, 0, fmt.Errorf("block %d of %s is not readable", want.From, stream)
	}
	return blocks, want.From - 1, nil
}

// Import adds what Export returned. It calls read only if it needs some of the span and has room.
func (s *Store) Import(_ context.Context, stream string, span segment.Span, read func() ([]byte, error)) error {
	id, ok := fileOf(stream)
	if !ok {
		return nil
	}
	if <-s.loaded; uint64(s.wanted(offer{id: id, size: blockBytes, next: min(span.To+1, fileBlocks)}).BitLen()) <= span.From {
		return nil
	}
	blocks, err := read()
	if err != nil {
		return err
	}
	return s.putCopy(id, blocks)
}

// Purge returns what Export returned, without the output of the tasks that deleted reports and that are gone.
func (s *Store) Purge(ctx context.Context, stream string, read func() ([]byte, error), deleted func(segment.Item) bool) (purged []byte, _ error) {
	if _, ok := fileOf(stream); !ok {
		return nil, nil
	}
	blocks, err := read()
	if err != nil {
		return nil, err
	}
	reported := map[uint64]bool{}
	err = segment.ForEachBlock(blocks, func(k *segment.Block) error {
		extents, _, err := extentsOf(k)
		for _, e := range extents {
			if deleted(segment.Item{Task: e.task}) {
				reported[e.task] = true
			}
		}
		return err
	})
	if err != nil || len(reported) == 0 {
		return blocks, err
	}
	gone, err := s.cfg.FindRemoved(ctx, slices.Sorted(maps.Keys(reported)))
	if err != nil {
		return nil, err
	}
	err = segment.ForEachBlock(blocks, func(k *segment.Block) error {
		purged = s.appendWithout(purged, k, gone)
		return nil
	})
	return purged, err
}
