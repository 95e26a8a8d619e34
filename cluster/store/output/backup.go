package output

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// streamFormat formats a fileID as the name under which a backup store holds that output file. The
// backup store identifies the parts of the file by their block numbers.
const streamFormat = "output_%016x_%016x"

func parseStreamName(stream string) (id fileID, ok bool) {
	_, err := fmt.Sscanf(stream, streamFormat, &id.time, &id.random)
	return id, err == nil
}

// Streams returns, for each file, the blocks that this master has and the blocks that the cluster
// retains. It may wait for the disk.
func (s *Store) Streams() (have, retained map[string]segment.Spans) {
	have, retained = map[string]segment.Spans{}, map[string]segment.Spans{}
	for _, f := range s.filesWhere(func(f *outputFile) bool { return f.blockCount > 0 }) {
		name := fmt.Sprintf(streamFormat, f.id.time, f.id.random)
		have[name], retained[name] = s.blockSpans(f), segment.Between(0, maxFileBlocks)
	}
	return have, retained
}

func (s *Store) blockSpans(f *outputFile) (have segment.Spans) {
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	if f.blockCount > 0 && f.blockCount == f.nextBlock {
		return segment.Between(0, f.nextBlock-1)
	}
	if s.loadIndex(f) != nil {
		return nil
	}
	for n := range f.nextBlock {
		if f.index.blockOffset(n) != 0 {
			have = append(have, segment.Span{From: n, To: n})
		}
	}
	return have.Plus()
}

// Export returns the encoded blocks from want.From through last. It stops after about limit bytes.
func (s *Store) Export(_ context.Context, stream string, want segment.Span, limit int) (blocks []byte, last uint64, err error) {
	id, _ := parseStreamName(stream)
	s.getBlocks(id, func(n uint64) bool { return n == want.From && n <= want.To }, func(k *segment.Block) bool {
		blocks, want.From = k.Append(blocks), want.From+1
		return len(blocks) < limit
	})
	if len(blocks) == 0 {
		return nil, 0, fmt.Errorf("block %d of %s is not readable", want.From, stream)
	}
	return blocks, want.From - 1, nil
}

// Import adds blocks that Export produced. It calls read only if it needs part of the span and has
// space for it.
func (s *Store) Import(_ context.Context, stream string, span segment.Span, read func() ([]byte, error)) error {
	id, ok := parseStreamName(stream)
	if !ok {
		return nil
	}
	<-s.loaded
	if uint64(s.blocksToFetch(fileOffer{id: id, size: maxBlockBytes, next: min(span.To+1, maxFileBlocks)}).BitLen()) <= span.From {
		return nil
	}
	blocks, err := read()
	if err != nil {
		return err
	}
	return s.putCopy(id, blocks)
}

// Purge reads blocks that Export produced, and returns them without the output of deleted tasks. It
// removes a task's output only if deleted returns true for the task, and Config.FindRemoved
// confirms that the task no longer has a record.
func (s *Store) Purge(ctx context.Context, stream string, read func() ([]byte, error), deleted func(segment.Item) bool) (purged []byte, _ error) {
	if _, ok := parseStreamName(stream); !ok {
		return nil, nil
	}
	blocks, err := read()
	if err != nil {
		return nil, err
	}
	reported := map[uint64]bool{}
	err = segment.ForEachBlock(blocks, func(k *segment.Block) error {
		extents, _, err := decodeExtents(k)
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
	removed, err := s.cfg.FindRemoved(ctx, slices.Sorted(maps.Keys(reported)))
	if err != nil {
		return nil, err
	}
	err = segment.ForEachBlock(blocks, func(k *segment.Block) error {
		purged = s.appendWithout(purged, k, removed)
		return nil
	})
	return purged, err
}
