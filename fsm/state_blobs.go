package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// chunkStore holds the bytes of blobs. It is the same kind of store as that of tasks, so the same
// code spills, scrubs, repairs and erases both.

type chunkStore = packed.Store[blobChunk]

// blobChunk is one chunk of a blob's bytes.
type blobChunk struct {
	id   uint64
	data []byte
}

// chunkIndexBits is the number of low bits of a chunk's id that hold the chunk's index within its
// upload.
const chunkIndexBits = 9

func chunkID(upload uint64, offset uint32) uint64 {
	return upload<<chunkIndexBits | uint64(offset/BlobChunk)
}

// chunkFormat implements packed.Format for blob chunks.
type chunkFormat struct{}

func (chunkFormat) MemorySize(c *blobChunk) int             { return len(c.data) }
func (chunkFormat) IsLong(*blobChunk) bool                  { return false }
func (chunkFormat) Class(*blobChunk) packed.Class           { return packed.Waiting }
func (chunkFormat) ApplyMark(*blobChunk)                    {}
func (chunkFormat) IsSimple(*blobChunk) bool                { return false }
func (chunkFormat) Outline(*blobChunk) any                  { return nil }
func (chunkFormat) Payload(c *blobChunk) []byte             { return c.data }
func (f chunkFormat) NewEncoder() packed.Encoder[blobChunk] { return f }
func (f chunkFormat) NewDecoder() packed.Decoder[blobChunk] { return f }

func (chunkFormat) AppendHead(*packed.HeadWriter, *blobChunk) {}

func (chunkFormat) Decode(id uint64, head, payload []byte, _ int) *blobChunk {
	if len(head) > 0 {
		return nil
	}
	return &blobChunk{id, payload}
}
