package output

import (
	"context"
	"log/slog"
	"math/big"
	"slices"
	"time"
)

// catchUpWithin is how long a page of a search waits for missed blocks.
const catchUpWithin = 2 * time.Second

// keepFetching fetches the blocks that this master has missed. That also fills a new master.
func (s *Store) keepFetching(ctx context.Context) {
	compared := map[string]time.Time{}
	for s.tick(ctx) {
		for _, p := range s.cfg.Peers() {
			if time.Since(compared[p.ID]) < s.cfg.FetchEvery {
				continue
			}
			if err := s.fetchOffers(ctx, p.files(ctx)); err != nil {
				s.cfg.Logger.Debug("output not fetched", slog.String("peer", p.ID), slog.Any("err", err))
				continue
			}
			compared[p.ID] = time.Now()
		}
	}
}

// offer is a peer's copy of a file.
type offer struct {
	id           fileID
	size         int64
	blocks, next uint64
}

func (p Peer) files(ctx context.Context) answer {
	a := answer{from: p}
	a.horizon, a.err = p.list(ctx, opFiles, 0, func(id fileID, d *decoder) {
		a.offers = append(a.offers, offer{id, int64(d.number()), d.number(), min(d.number(), fileBlocks)})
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
	s.LostBefore(a.horizon)
	for _, o := range slices.Backward(a.offers) {
		if err := s.fetchFile(ctx, a.from, o); err != nil {
			return err
		}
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
		f, err := s.put(o.id, blocks)
		if err != nil {
			return err
		}
		s.mu.Lock()
		f.suspect = true // the peer may not have swept it yet
		s.mu.Unlock()
	}
	return nil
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
