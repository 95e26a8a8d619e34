package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// blobChunk adds the record of a chunk.
func (b *snapshotWriter) blobChunk(c *blobChunk) bool {
	return b.record(blobChunkKind, &fsmpb.Record{Kind: &fsmpb.Record_BlobChunk{BlobChunk: &fsmpb.BlobChunkRecord{Id: c.id, Data: c.data}}})
}

func (l *loader) blob(b *fsmpb.BlobRecord) error {
	x := &l.m.blobs
	last, _, _ := x.records.Max()
	if b.Upload <= last || b.Upload > x.lastUpload || b.Size > MaxBlob || b.Written > b.Size || len(b.Tokens) == 0 ||
		(b.Blob != "") != (b.Written == b.Size) || x.byRef[b.Blob] != nil {
		return base.ErrInconsistent
	}
	l.m.putBlob(nil, b)
	l.missingBytes += int64(b.Written)
	for _, fence := range b.Fences {
		x.attempts[fence] = append(x.attempts[fence], b.Blob)
	}
	return nil
}

func (l *loader) blobChunk(r *fsmpb.BlobChunkRecord) error {
	c := &blobChunk{r.Id, r.Data}
	err := l.addBlobChunk(c)
	if err == nil && l.whole == nil {
		l.m.blobs.chunks.Set(c.id, c)
		l.m.blobs.chunks.PackAndCompact()
	}
	return err
}

// addBlobChunk checks the next chunk against its blob.
func (l *loader) addBlobChunk(c *blobChunk) error {
	if l.whole != nil {
		l.whole.blobChunk(c)
		return nil
	}
	b, _ := l.m.blobs.records.Get(c.id >> chunkBits)
	last, rest := l.lastChunk, int(b.GetWritten())-int(c.id%(1<<chunkBits))*BlobChunk
	l.lastChunk, l.missingBytes = c.id, l.missingBytes-int64(len(c.data))
	return consistentIf(last < c.id && rest > 0 && len(c.data) == min(rest, BlobChunk))
}
