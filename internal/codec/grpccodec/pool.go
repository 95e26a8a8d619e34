package grpccodec

import (
	"math/bits"
	"sync"
)

// bufferPool is a mem.BufferPool with buffers of every power of two. It does not clear
// them: the caller overwrites all of it.
type bufferPool [25]sync.Pool // up to 16 MiB, the largest message that an SDK takes

var buffers = new(bufferPool)

// Get returns n bytes of any content.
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

// Put takes back what Get returned. It drops what is too large to keep.
func (p *bufferPool) Put(b *[]byte) {
	if i := bits.Len(uint(cap(*b))) - 1; i >= 0 && i < len(p) && cap(*b) == 1<<i {
		p[i].Put(b)
	}
}
