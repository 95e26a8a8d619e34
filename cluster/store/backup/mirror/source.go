package mirror

import (
	"context"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// Source is one of a master's history stores. No two Sources use the same stream name.
type Source interface {
	// Streams returns, by stream, the positions that can be exported and the positions that the
	// cluster retains.
	Streams() (have, kept map[string]segment.Spans)
	// Export returns encoded blocks for the positions from want.From through last. It stops after
	// about limit bytes.
	Export(ctx context.Context, stream string, want segment.Span, limit int) (blocks []byte, last uint64, err error)
	// Import adds blocks that Export produced. It calls read only if the stream is one of this
	// Source's, and the Source needs the span.
	Import(ctx context.Context, stream string, span segment.Span, read func() ([]byte, error)) error
	// Purge returns blocks that Export produced, without the items for which deleted returns true.
	// It calls deleted for every item. It calls read only if it owns the stream.
	Purge(ctx context.Context, stream string, read func() ([]byte, error), deleted func(segment.Item) bool) ([]byte, error)
}

// Dir returns the store directory that holds a cluster's history.
func Dir(cluster string) string { return cluster + "_history" }

func fileSpan(f chain.File) segment.Span { return segment.Span{From: f.First, To: f.Last} }

// deletionsSinceUpload returns how many deletions have happened since a file was uploaded. erased
// is the replicated state's total number of deletions. The result is negative if that state is
// older than the file.
func deletionsSinceUpload(f chain.File, erased uint64) int32 { return int32(uint32(erased) - f.Mark) }

// firstDeletionAfter returns the sequence number of the first deletion after a file was uploaded.
// erased is the replicated state's total number of deletions.
func firstDeletionAfter(f chain.File, erased uint64) uint64 {
	return uint64(int64(erased)-int64(deletionsSinceUpload(f, erased))) + 1
}
