package wal

import (
	"io"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"
)

const (
	// blockBytes is what the places, sizes and addresses of direct reads and writes are multiples of.
	blockBytes = 4 << 10
	// directBytes is the most that is written at a time.
	directBytes = 1 << 20
	// readBytes is the least that is read at a time: entries are read in their order, at a start and for
	// a follower that catches up, and most are small.
	readBytes = 128 << 10
)

// direct is the tail's file, opened past the kernel's cache. What is written is hardly ever read again,
// and to find and clear pages for it takes a twentieth of a busy master's time. It makes nothing durable.
// While a segment is open so, all its reads and writes are: the cache could miss a write.
type direct struct {
	file *os.File
	buf  []byte       // begins with the block in which the log ends
	end  atomic.Int64 // of what is written; nothing before it changes any more

	mu     sync.Mutex
	window []byte // what was read last
	from   int64  // where that begins
}

// openDirect opens a segment so, with a buffer that may be nil. It returns nil where that cannot be done.
func openDirect(path string, s *segment, buf []byte) *direct {
	if s.size%blockBytes != 0 || s.end == s.size {
		return nil
	}
	f := openUncached(path)
	if f == nil {
		return nil
	}
	if buf == nil {
		buf = alignedBytes(directBytes)
	}
	if _, err := f.ReadAt(buf[:blockBytes], blockOf(s.end)); err != nil { // as on a disk with larger blocks
		_ = f.Close()
		return nil
	}
	d := &direct{file: f, buf: buf}
	d.end.Store(s.end)
	return d
}

// blockOf returns where the block of a byte begins, and blockEnd where the block before one ends.
func blockOf(at int64) int64  { return at &^ (blockBytes - 1) }
func blockEnd(at int64) int64 { return blockOf(at + blockBytes - 1) }

func alignedBytes(n int64) []byte {
	b := make([]byte, n+blockBytes)
	return b[-uintptr(unsafe.Pointer(&b[0]))%blockBytes:][:n]
}

// write writes b at the end of the log, and zeros from there to until, the end of a block. With zeros
// beyond the block in which b ends, all must be less than directBytes.
func (d *direct) write(b []byte, at, until int64) error {
	defer d.end.Store(at + int64(len(b)))
	from, begun := blockOf(at), int(at%blockBytes)
	for ; until-from > directBytes; from, begun = from+directBytes, 0 {
		b = b[copy(d.buf[begun:], b):]
		if _, err := d.file.WriteAt(d.buf, from); err != nil {
			return err
		}
	}
	end := begun + copy(d.buf[begun:], b)
	clear(d.buf[end : until-from])
	_, err := d.file.WriteAt(d.buf[:until-from], from)
	copy(d.buf, d.buf[blockOf(int64(end)):end])
	return err
}

// ReadAt implements io.ReaderAt for what is written.
func (d *direct) ReadAt(b []byte, at int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if until := at + int64(len(b)); at < d.from || until > d.from+int64(len(d.window)) {
		end := d.end.Load()
		if until > end {
			return 0, io.EOF
		}
		from := blockOf(at)
		until = min(max(until, from+readBytes), end)
		blocks := alignedBytes(blockEnd(until) - from)
		if _, err := d.file.ReadAt(blocks, from); err != nil {
			return 0, err
		}
		d.window, d.from = blocks[:until-from], from
	}
	return copy(b, d.window[at-d.from:]), nil
}
