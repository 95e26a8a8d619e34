package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"

	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
)

// pageWalker validates a bbolt file without using bbolt. The file format (version 2) has no page
// checksums, and bbolt trusts the pages' contents, partly in its own goroutines, where a panic
// cannot be recovered. So every page that bbolt would follow is checked here first: it must be in
// bounds, have the right type, be referenced once, and have sorted keys. The layout follows bbolt's
// internal/common, with packed structs in native byte order.
type pageWalker struct {
	file      io.ReaderAt
	pageSize  uint64
	limit     uint64 // the first page number beyond those in use
	root      uint64
	seen      []uint64 // bit set of visited pages
	usedPages uint64
	bufs      [][]byte // one buffer per tree depth
}

const (
	boltMagic          = 0xED0CDAED
	boltVersion        = 2
	pageHeaderBytes    = 16
	elementHeaderBytes = 16 // for both branch and leaf elements
	flagBranch         = 0x01
	flagLeaf           = 0x02
	flagMeta           = 0x04
	flagBucket         = 0x01 // a flag of leaf elements
	noFreelist         = 1<<64 - 1
	maxDepth           = 24
	maxPageBytes       = 64 << 20 // for one page with its overflow; enough for a few of the largest entries
	minPageSize        = 1 << 10
	maxPageSize        = 64 << 10
	metaEnd            = pageHeaderBytes + 64
	bucketHeaderBytes  = 16
	metaChecksumAt     = metaEnd - 8
)

var errDamaged = wal.ErrDamaged

var nativeEndian = binary.NativeEndian

// newPageWalker checks the file's size and both meta pages, and returns a walker for the newer
// tree.
func newPageWalker(file io.ReaderAt, size int64) (*pageWalker, error) {
	if size == 0 {
		return nil, fmt.Errorf("0 bytes, the content is lost: %w", errDamaged)
	}
	m, err := readMeta(file, 0)
	if err != nil {
		return nil, err
	}
	other, err := readMeta(file, int64(m.pageSize))
	if err != nil {
		return nil, err
	}
	if other.pageSize != m.pageSize {
		return nil, fmt.Errorf("page sizes differ (%d, %d): %w", m.pageSize, other.pageSize, errDamaged)
	}
	if other.txid > m.txid {
		m = other
	}
	if m.freelist != noFreelist {
		return nil, fmt.Errorf("written by another program (it has a free list): %w", errDamaged)
	}
	if m.limit < 4 || m.limit > uint64(size)/m.pageSize || uint64(size)%m.pageSize != 0 {
		return nil, fmt.Errorf("truncated: %d bytes, %d pages of %d in use: %w", size, m.limit, m.pageSize, errDamaged)
	}
	return &pageWalker{
		file: file, pageSize: m.pageSize, limit: m.limit, root: m.root, usedPages: 2,
		seen: make([]uint64, m.limit/64+1),
	}, nil
}

type boltMeta struct{ pageSize, root, freelist, limit, txid uint64 }

// readMeta reads the meta page at an offset. Both meta pages must be valid. Each is smaller than a
// disk sector, so a crash never tears one, and falling back to the older page would silently lose
// an acknowledged transaction.
func readMeta(file io.ReaderAt, offset int64) (boltMeta, error) {
	b := make([]byte, metaEnd)
	if _, err := file.ReadAt(b, offset); err != nil {
		if errors.Is(err, io.EOF) {
			return boltMeta{}, fmt.Errorf("truncated: no meta page at byte %d: %w", offset, errDamaged)
		}
		return boltMeta{}, fmt.Errorf("read meta page: %w", err)
	}
	if nativeEndian.Uint32(b[16:]) != boltMagic || nativeEndian.Uint16(b[8:]) != flagMeta {
		return boltMeta{}, fmt.Errorf("no bolt meta page at byte %d: %w", offset, errDamaged)
	}
	if v := nativeEndian.Uint32(b[20:]); v != boltVersion {
		return boltMeta{}, fmt.Errorf("bolt file version %d is not supported (want %d): %w", v, boltVersion, errDamaged)
	}
	h := fnv.New64a()
	h.Write(b[pageHeaderBytes:metaChecksumAt])
	if stored, computed := nativeEndian.Uint64(b[metaChecksumAt:]), h.Sum64(); stored != computed {
		return boltMeta{}, fmt.Errorf("meta page at byte %d checksum mismatch (stored %016x, computed %016x): %w", offset, stored, computed, errDamaged)
	}
	m := boltMeta{
		pageSize: uint64(nativeEndian.Uint32(b[24:])),
		root:     nativeEndian.Uint64(b[32:]),
		freelist: nativeEndian.Uint64(b[48:]),
		limit:    nativeEndian.Uint64(b[56:]),
		txid:     nativeEndian.Uint64(b[64:]),
	}
	if m.pageSize < minPageSize || m.pageSize > maxPageSize || m.pageSize&(m.pageSize-1) != 0 {
		return boltMeta{}, fmt.Errorf("page size %d: %w", m.pageSize, errDamaged)
	}
	return m, nil
}

// usedBytes returns the size of the pages walked so far, and the meta pages.
func (p *pageWalker) usedBytes() int64 { return int64(p.usedPages * p.pageSize) }

// readPage returns a page with its overflow. The result is valid until the next read at the same
// depth.
func (p *pageWalker) readPage(id uint64, depth int) ([]byte, error) {
	if depth >= maxDepth {
		return nil, fmt.Errorf("page %d: the tree is deeper than %d: %w", id, maxDepth, errDamaged)
	}
	if id < 2 || id >= p.limit {
		return nil, fmt.Errorf("page %d is out of bounds (2 to %d): %w", id, p.limit-1, errDamaged)
	}
	for depth >= len(p.bufs) {
		p.bufs = append(p.bufs, make([]byte, p.pageSize))
	}
	b := p.bufs[depth][:p.pageSize]
	if _, err := p.file.ReadAt(b, int64(id*p.pageSize)); err != nil {
		return nil, fmt.Errorf("read page %d: %w", id, err)
	}
	overflow := uint64(nativeEndian.Uint32(b[12:]))
	if nativeEndian.Uint64(b) != id || id+overflow >= p.limit || overflow*p.pageSize > maxPageBytes {
		return nil, fmt.Errorf("page %d says it is page %d with %d more: %w", id, nativeEndian.Uint64(b), overflow, errDamaged)
	}
	for i := id; i <= id+overflow; i++ {
		if p.seen[i/64]&(1<<(i%64)) != 0 {
			return nil, fmt.Errorf("page %d is used twice: %w", i, errDamaged)
		}
		p.seen[i/64] |= 1 << (i % 64)
	}
	p.usedPages += overflow + 1
	if overflow == 0 {
		return b, nil
	}
	size := (overflow + 1) * p.pageSize
	if uint64(cap(b)) < size {
		b = append(make([]byte, 0, size), b...)
		p.bufs[depth] = b
	}
	b = b[:size]
	if _, err := p.file.ReadAt(b[p.pageSize:], int64((id+1)*p.pageSize)); err != nil {
		return nil, fmt.Errorf("read page %d: %w", id+1, err)
	}
	return b, nil
}

// elementVisitor receives the leaf elements of a tree in key order.
type elementVisitor func(key, value []byte, bucket bool) error

// walk visits the subtree rooted at a page. Its keys must be at least lo and, unless hi is nil,
// less than hi.
func (p *pageWalker) walk(id uint64, depth int, lo, hi []byte, visit elementVisitor) error {
	b, err := p.readPage(id, depth)
	if err != nil {
		return err
	}
	if nativeEndian.Uint16(b[8:]) != flagBranch {
		return walkLeaf(b, id, lo, hi, visit)
	}
	n := int(nativeEndian.Uint16(b[10:]))
	if n == 0 {
		return fmt.Errorf("page %d: a branch without children: %w", id, errDamaged)
	}
	key, child, err := branchElement(b, 0)
	for i := range n {
		if err != nil {
			return fmt.Errorf("page %d: %w", id, err)
		}
		var next []byte
		var nextChild uint64
		until := hi
		if i+1 < n {
			next, nextChild, err = branchElement(b, i+1)
			until = next
		}
		if bytes.Compare(key, lo) < 0 || (until != nil && bytes.Compare(key, until) >= 0) {
			return fmt.Errorf("page %d: keys are not in order at element %d: %w", id, i, errDamaged)
		}
		if err := p.walk(child, depth+1, key, until, visit); err != nil {
			return err
		}
		key, child = next, nextChild
	}
	return nil
}

// branchElement returns the key and child page of element i of a branch page.
func branchElement(b []byte, i int) (key []byte, child uint64, err error) {
	at := pageHeaderBytes + i*elementHeaderBytes
	if at+elementHeaderBytes > len(b) {
		return nil, 0, fmt.Errorf("element %d is outside the page: %w", i, errDamaged)
	}
	e := b[at:]
	pos, size := uint64(nativeEndian.Uint32(e)), uint64(nativeEndian.Uint32(e[4:]))
	if pos+size > uint64(len(e)) || size == 0 {
		return nil, 0, fmt.Errorf("element %d is outside the page: %w", i, errDamaged)
	}
	return e[pos : pos+size], nativeEndian.Uint64(e[8:]), nil
}

// walkLeaf visits the elements of a leaf page, which may be inlined in a bucket's value.
func walkLeaf(b []byte, id uint64, lo, hi []byte, visit elementVisitor) error {
	if len(b) < pageHeaderBytes || nativeEndian.Uint16(b[8:]) != flagLeaf {
		return fmt.Errorf("page %d is neither branch nor leaf: %w", id, errDamaged)
	}
	n := int(nativeEndian.Uint16(b[10:]))
	for i := range n {
		at := pageHeaderBytes + i*elementHeaderBytes
		if at+elementHeaderBytes > len(b) {
			return fmt.Errorf("page %d: element %d is outside the page: %w", id, i, errDamaged)
		}
		e := b[at:]
		flags := nativeEndian.Uint32(e)
		pos := uint64(nativeEndian.Uint32(e[4:]))
		ksize := uint64(nativeEndian.Uint32(e[8:]))
		vsize := uint64(nativeEndian.Uint32(e[12:]))
		if pos+ksize+vsize > uint64(len(e)) || flags > flagBucket || ksize == 0 {
			return fmt.Errorf("page %d: element %d is outside the page: %w", id, i, errDamaged)
		}
		key, value := e[pos:pos+ksize], e[pos+ksize:pos+ksize+vsize]
		if c := bytes.Compare(key, lo); c < 0 || (c == 0 && i > 0) || (hi != nil && bytes.Compare(key, hi) >= 0) {
			return fmt.Errorf("page %d: keys are not in order at element %d: %w", id, i, errDamaged)
		}
		lo = key
		if err := visit(key, value, flags == flagBucket); err != nil {
			return err
		}
	}
	return nil
}

// walkBucket visits the elements of a bucket, given the bucket's value in its parent.
func (p *pageWalker) walkBucket(value []byte, visit elementVisitor) error {
	if len(value) < bucketHeaderBytes {
		return fmt.Errorf("bucket of %d bytes: %w", len(value), errDamaged)
	}
	if root := nativeEndian.Uint64(value); root != 0 {
		// Start at depth 1, because the page buffer of depth 0 still holds the page that contains
		// this bucket.
		return p.walk(root, 1, nil, nil, visit)
	}
	return walkLeaf(value[bucketHeaderBytes:], 0, nil, nil, visit)
}
