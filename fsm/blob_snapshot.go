package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// blobSnapshot is the blobTable's part of a Snapshot.
type blobSnapshot struct {
	records ordered.Map[uint64, *fsmpb.BlobRecord]
	chunks  chunkStore
}

// snapshot adds the counters to meta, and returns a copy of the records in constant time.
func (x *blobTable) snapshot(meta *fsmpb.Meta) blobSnapshot {
	meta.LastUpload = x.lastUpload
	meta.BlobLimit = x.configuredLimitBytes
	meta.BlobsRejected = x.rejectedUploads
	return blobSnapshot{ordered.Copy(x.records), x.chunks.Copy()}
}

// write writes the records of the blobs. It omits their chunks, because local and full snapshots
// store chunks differently.
func (s *blobSnapshot) write(b *snapshotWriter) {
	s.records.Scan(func(_ uint64, r *fsmpb.BlobRecord) bool {
		return b.writeRecord(blobKind, &fsmpb.Record{Kind: &fsmpb.Record_Blob{Blob: r}})
	})
}

// loadMeta restores the counters that blobTable.snapshot has added to meta.
func (x *blobTable) loadMeta(meta *fsmpb.Meta) {
	x.lastUpload = meta.LastUpload
	x.configuredLimitBytes = meta.BlobLimit
	x.rejectedUploads = meta.BlobsRejected
}

// load loads the next blob of a snapshot, without its chunks.
func (x *blobTable) load(b *fsmpb.BlobRecord) error {
	last, _, _ := x.records.Max()
	if b.Upload <= last || b.Upload > x.lastUpload || b.Size > MaxBlob || b.Written > b.Size || len(b.Tokens) == 0 ||
		(b.Blob != "") != (b.Written == b.Size) || x.byRef[b.Blob] != nil {
		return base.ErrInconsistent
	}
	x.put(nil, b)
	for _, fence := range b.Fences {
		x.byAttempt[fence] = append(x.byAttempt[fence], b.Blob)
	}
	return nil
}

// writeBlobChunk writes the snapshot record of a chunk.
func (b *snapshotWriter) writeBlobChunk(c *blobChunk) bool {
	return b.writeRecord(blobChunkKind, &fsmpb.Record{Kind: &fsmpb.Record_BlobChunk{BlobChunk: &fsmpb.BlobChunkRecord{Id: c.id, Data: c.data}}})
}

func (l *snapshotLoader) loadBlobChunk(r *fsmpb.BlobChunkRecord) error {
	c := &blobChunk{r.Id, r.Data}
	err := l.addBlobChunk(c)
	if err == nil && l.fullWriter == nil {
		l.m.blobs.chunks.Set(c.id, c)
		l.m.blobs.chunks.PackAndCompact()
	}
	return err
}

// addBlobChunk validates the next chunk against its blob's record. While a local snapshot is
// converted to a full snapshot, it writes the chunk to the output instead.
func (l *snapshotLoader) addBlobChunk(c *blobChunk) error {
	if l.fullWriter != nil {
		l.fullWriter.writeBlobChunk(c)
		return nil
	}
	b, _ := l.m.blobs.records.Get(c.id >> chunkIndexBits)
	offset := int(c.id%(1<<chunkIndexBits)) * BlobChunk
	remaining := int(b.GetWritten()) - offset
	last := l.lastChunk
	l.lastChunk = c.id
	l.missingBytes -= int64(len(c.data))
	return consistentIf(last < c.id && remaining > 0 && len(c.data) == min(remaining, BlobChunk))
}
