package spill

import (
	"io"
	"runtime"
	"sync"
)

// piece is what Store.Keep and Files.Open return.
type piece struct{ *place }

// place is where a piece is.
type place struct {
	mu sync.RWMutex // held while it is read
	*segment
	at, size int64
}

// piece returns one that holds the segment until nobody refers to it.
func (s *segment) piece(at, size int64) *piece {
	p := &piece{&place{segment: s, at: at, size: size}}
	s.hold(size)
	runtime.AddCleanup(p, (*place).leave, p.place)
	return p
}

func (p *place) leave() { p.segment.release(p.size) }

// ReadAt implements io.ReaderAt.
func (p *piece) ReadAt(b []byte, at int64) (int, error) {
	p.mu.RLock()
	n, err := io.NewSectionReader(p.file, p.at, p.size).ReadAt(b, at)
	p.mu.RUnlock()
	runtime.KeepAlive(p) // its file is there until then
	return n, err
}

// move puts the piece into the store's file, so that its own one can go, if there is room. Only one
// goroutine moves pieces.
func (p *piece) move(to *Store) {
	b := make([]byte, p.size)
	if n, _ := p.ReadAt(b, 0); n < len(b) {
		return // who needs it will see
	}
	other, ok := to.Keep(b).(*piece)
	if !ok {
		return
	}
	p.mu.Lock()
	p.segment, other.segment = other.segment, p.segment
	p.at, other.at = other.at, p.at
	p.mu.Unlock()
	runtime.KeepAlive(other) // and with it, the old place goes
}
