package fsm

import "math"

// The bytes of blobs are in a store like that of tasks, so they are spilled, scrubbed, repaired and erased by the same code.

type chunkStore = store[blobChunk, chunkFormat]

// blobChunk is a part of a blob.
type blobChunk struct {
	id   uint64
	data []byte
}

// noMemory is the packer.part of a store whose items go to disk immediately.
const noMemory = math.MaxInt64

// chunkBits are the low bits of a chunk's id, which count the chunks of its upload.
const chunkBits = 9

func chunkID(upload uint64, offset uint32) uint64 {
	return upload<<chunkBits | uint64(offset/BlobChunk)
}

// chunkFormat packs chunks.
type chunkFormat struct{}

func (chunkFormat) weigh(c *blobChunk) int              { return len(c.data) }
func (chunkFormat) class(*blobChunk) blockClass         { return waitingBlock }
func (chunkFormat) marked(*blobChunk)                   {}
func (chunkFormat) outline(*blobChunk) *Options         { return nil }
func (chunkFormat) payload(c *blobChunk) []byte         { return c.data }
func (chunkFormat) appendHead(*blockWriter, *blobChunk) {}

func (chunkFormat) decode(_ *blockReader, id uint64, head, payload []byte) *blobChunk {
	if len(head) > 0 {
		return nil
	}
	return &blobChunk{id, payload}
}
