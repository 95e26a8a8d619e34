package output

import (
	"context"
	"math/big"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// catchUpTimeout limits how long CatchUp fetches output from other masters, and thus how long it
// delays one page of a search.
const catchUpTimeout = 2 * time.Second

// fetchMissing runs one pass of the backfill, which fetches the blocks that this master has missed.
func (s *Store) fetchMissing(ctx context.Context) (worstErr error) {
	if !s.cfg.IsCurrent() {
		return backfill.ErrBehind
	}
	for _, p := range s.cfg.Peers() {
		worstErr = backfill.WorseError(worstErr, s.fetchOffers(ctx, p.listFiles(ctx)))
	}
	return worstErr
}

// fileOffer describes a peer's copy of a file.
type fileOffer struct {
	id           fileID
	size         int64
	blocks, next uint64
}

func (p Peer) listFiles(ctx context.Context) peerResponse {
	a := peerResponse{from: p}
	a.lossHorizon, a.err = p.listPaged(ctx, opFiles, 0, func(id fileID, d *segment.Cursor) {
		a.offers = append(a.offers, fileOffer{id, int64(d.Number()), d.Number(), min(d.Number(), maxFileBlocks)})
	})
	return a
}

// CatchUp fetches the blocks that this master has missed. A search needs that, because it cannot
// query the peers about every task. CatchUp stops after catchUpTimeout, and reports whether this
// master now has everything that a quorum has stored.
func (r *Reader) CatchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	var responses []peerResponse
	complete := r.queryAll(ctx, func(p Peer) peerResponse { return p.listFiles(ctx) }, func(a peerResponse) { responses = append(responses, a) })
	for _, a := range responses {
		a.offers = slices.DeleteFunc(a.offers, r.store.hasAllBlocks)
		if len(a.offers) == 0 {
			continue
		}
		_, err := runDiskOp(ctx, r.store, func() (any, error) { return nil, r.store.fetchOffers(ctx, a) })
		complete = complete && err == nil && r.store.Stats().Err == nil
	}
	return complete
}

// hasAllBlocks reports whether this master has every block of an offered file. It does not read the
// disk.
func (s *Store) hasAllBlocks(o fileOffer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[o.id]
	return f != nil && f.blockCount == f.nextBlock && f.nextBlock >= o.next
}

func (s *Store) fetchOffers(ctx context.Context, a peerResponse) error {
	if a.err != nil {
		return a.err
	}
	s.AdvanceHorizon(a.lossHorizon)
	offers := slices.DeleteFunc(a.offers, s.hasAllBlocks)
	remaining := uint64(0)
	for _, o := range offers {
		remaining += uint64(o.size)
	}
	for _, o := range slices.Backward(offers) {
		if err := s.fetchFile(ctx, a.from, o); err != nil {
			return err
		}
		remaining -= uint64(o.size)
		s.backfill.SetRemaining(remaining)
	}
	return nil
}

func (s *Store) fetchFile(ctx context.Context, p Peer, o fileOffer) error {
	for range o.blocks { // each round fetches at least one block
		wanted := s.blocksToFetch(o)
		if wanted.Sign() == 0 {
			break
		}
		blocks, err := p.getBlocks(ctx, o.id, wanted)
		if err != nil || len(blocks) == 0 {
			return err
		}
		if err := s.putCopy(o.id, blocks); err != nil {
			return err
		}
	}
	return nil
}

// putCopy durably stores blocks from a peer or a backup. It schedules garbage collection of the
// file, because the blocks may hold output of deleted tasks.
func (s *Store) putCopy(id fileID, blocks []byte) error {
	f, err := s.putBlocks(id, blocks)
	if err != nil {
		return err
	}
	s.mu.Lock()
	f.needsGC = true
	s.mu.Unlock()
	return s.sync(f)
}

// blocksToFetch returns a bit set of the blocks of an offered file that this master does not have
// and would retain.
func (s *Store) blocksToFetch(o fileOffer) *big.Int {
	wanted, have := new(big.Int), newFileIndex()
	s.mu.Lock()
	f := s.files[o.id]
	_, tombstoned := s.tombstones[o.id]
	fits := s.diskBytes+o.size <= s.limitBytes
	skip := tombstoned || s.rejectionError() != nil || (f != nil && (f.writeErr != nil || (f.blockCount == f.nextBlock && f.nextBlock >= o.next)))
	s.mu.Unlock()
	switch {
	case skip:
		return wanted
	case f != nil:
		f.ioMu.Lock()
		defer f.ioMu.Unlock()
		if s.loadIndex(f) != nil {
			return wanted
		}
		have = f.index
	case !fits && len(s.filesWhere(func(f *outputFile) bool { return f.id.compare(o.id) < 0 })) == 0:
		// Fetch nothing. The file does not fit and is older than all others, so it would be the
		// first to be evicted.
		return wanted
	}
	for n := range o.next {
		if have.blockOffset(n) == 0 {
			wanted.SetBit(wanted, int(n), 1)
		}
	}
	return wanted
}

// Backfill returns the progress of copying from other masters, in bytes.
func (s *Store) Backfill() backfill.Progress { return s.backfill.Progress() }
