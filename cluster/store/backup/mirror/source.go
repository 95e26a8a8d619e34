package mirror

import (
	"context"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// Source is a part of a master's history. Its streams have names that no other Source uses.
type Source interface {
	// Streams returns what can be exported, and what the cluster keeps.
	Streams() (have, kept map[string]segment.Spans)
	// Export returns the beginning of a span, up to the position last. It stops at about limit bytes.
	Export(ctx context.Context, stream string, want segment.Span, limit int) (blocks []byte, last uint64, err error)
	// Import takes back what was exported. It calls read only if the stream is its own, and it needs the span.
	Import(ctx context.Context, stream string, span segment.Span, read func() ([]byte, error)) error
	// Purge returns what was exported, without the items that deleted reports. It asks about every item. It calls read
	// only if the stream is its own.
	Purge(ctx context.Context, stream string, read func() ([]byte, error), deleted func(segment.Item) bool) ([]byte, error)
}

// Dir returns the directory of the store that has a cluster's history.
func Dir(cluster string) string { return cluster + "_history" }

func fileSpan(f chain.File) segment.Span { return segment.Span{From: f.First, To: f.Last} }

// erasedSince returns how many of a state's deletions came after a file was uploaded. It is negative for an older state.
func erasedSince(f chain.File, erased uint64) int32 { return int32(uint32(erased) - f.Mark) }

// firstDeletionAfter returns the number of the first erasure after a file was uploaded.
func firstDeletionAfter(f chain.File, erased uint64) uint64 {
	return uint64(int64(erased)-int64(erasedSince(f, erased))) + 1
}
