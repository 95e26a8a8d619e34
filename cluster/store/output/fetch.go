package output

import (
	"context"
	"math/big"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// catchUpWithin is how long a page of a search waits for missed blocks.
const catchUpWithin = 2 * time.Second

// fetchMissing is a pass of the backfill. It fetches the blocks that this master has missed.
func (s *Store) fetchMissing(ctx context.Context) (failed error) {
	if !s.cfg.IsCurrent() {
		return backfill.ErrBehind
	}
	for _, p := range s.cfg.Peers() {
		failed = backfill.WorseError(failed, s.fetchOffers(ctx, p.files(ctx)))
	}
	return failed
}

// offer is a peer's copy of a file.
type offer struct {
	id           fileID
	size         int64
	blocks, next uint64
}

func (p Peer) files(ctx context.Context) answer {
	a := answer{from: p}
	a.horizon, a.err = p.list(ctx, opFiles, 0, func(id fileID, d *segment.Cursor) {
		a.offers = append(a.offers, offer{id, int64(d.Number()), d.Number(), min(d.Number(), fileBlocks)})
	})
	return a
}

// CatchUp fetches what this master has missed, for a search, which cannot ask the peers about every task. It
// gives up after a few seconds, and reports whether this master now has what a majority has stored.
func (r *Reader) CatchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	var answers []answer
	whole := r.askAll(ctx, func(p Peer) answer { return p.files(ctx) }, func(a answer) { answers = append(answers, a) })
	for _, a := range answers {
		if a.offers = slices.DeleteFunc(a.offers, r.s.covers); len(a.offers) == 0 {
			continue
		}
		_, err := onDisk(ctx, r.s, func() (any, error) { return nil, r.s.fetchOffers(ctx, a) })
		whole = whole && err == nil && r.s.Stats().Err == nil
	}
	return whole
}

// covers reports whether this master has every block of an offered file. It needs no disk.
func (s *Store) covers(o offer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[o.id]
	return f != nil && f.blocks == f.next && f.next >= o.next
}

func (s *Store) fetchOffers(ctx context.Context, a answer) error {
	if a.err != nil {
		return a.err
	}
	s.AdvanceHorizon(a.horizon)
	offers, left := slices.DeleteFunc(a.offers, s.covers), uint64(0)
	for _, o := range offers {
		left += uint64(o.size)
	}
	for _, o := range slices.Backward(offers) {
		if err := s.fetchFile(ctx, a.from, o); err != nil {
			return err
		}
		left -= uint64(o.size)
		s.backfill.SetRemaining(left)
	}
	return nil
}

func (s *Store) fetchFile(ctx context.Context, p Peer, o offer) error {
	for range o.blocks { // each round brings at least one
		wanted := s.wanted(o)
		if wanted.Sign() == 0 {
			break
		}
		blocks, err := p.get(ctx, o.id, wanted)
		if err != nil || len(blocks) == 0 {
			return err
		}
		if err := s.putCopy(o.id, blocks); err != nil {
			return err
		}
	}
	return nil
}

// putCopy durably stores blocks from a peer or a backup, which may have the output of deleted tasks.
func (s *Store) putCopy(id fileID, blocks []byte) error {
	f, err := s.put(id, blocks)
	if err != nil {
		return err
	}
	s.mu.Lock()
	f.suspect = true
	s.mu.Unlock()
	return s.sync(f)
}

// wanted returns the numbers of the blocks that this master lacks of a file, and would keep.
func (s *Store) wanted(o offer) *big.Int {
	wanted, have := new(big.Int), newIndex()
	s.mu.Lock()
	f := s.files[o.id]
	_, buried := s.buried[o.id]
	fits := s.bytes+o.size <= s.limit
	skip := buried || s.refusal() != nil || f != nil && (f.broken != nil || f.blocks == f.next && f.next >= o.next)
	s.mu.Unlock()
	switch {
	case skip:
		return wanted
	case f != nil:
		f.io.Lock()
		defer f.io.Unlock()
		if s.loadIndex(f) != nil {
			return wanted
		}
		have = f.index
	case !fits && len(s.filesWhere(func(f *file) bool { return f.id.compare(o.id) < 0 })) == 0:
		return wanted // it would be the first to go
	}
	for n := range o.next {
		if have.offsetOf(n) == 0 {
			wanted.SetBit(wanted, int(n), 1)
		}
	}
	return wanted
}

// Backfill returns the progress of the copy from other masters, in bytes.
func (s *Store) Backfill() backfill.Progress { return s.backfill.Progress() }
