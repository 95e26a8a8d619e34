package grpccodec

import (
	"math/bits"
	"sync"
)

// bufferPool is a mem.BufferPool with a size class for each power of two. It does not clear
// buffers, so the caller must overwrite them completely.
type bufferPool [25]sync.Pool // up to 16 MiB, the largest message that an SDK accepts

var buffers = new(bufferPool)

// Get returns a buffer of n bytes with arbitrary content.
func (p *bufferPool) Get(n int) *[]byte {
	i := bits.Len(uint(max(n, 1) - 1))
	if i < len(p) {
		if b, ok := p[i].Get().(*[]byte); ok {
			*b = (*b)[:n]
			return b
		}
	}
	b := make([]byte, n, 1<<i)
	return &b
}

// Put returns a buffer from Get to the pool. It drops a buffer whose capacity is not one of the
// size classes.
func (p *bufferPool) Put(b *[]byte) {
	if i := bits.Len(uint(cap(*b))) - 1; i >= 0 && i < len(p) && cap(*b) == 1<<i {
		p[i].Put(b)
	}
}
