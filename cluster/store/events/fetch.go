package events

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backfill"
	format "github.com/taskraft/taskraft/cluster/store/segment"
)

const (
	fetchInterval = time.Minute
	maxReadBytes  = 512 << 10
)

// Peer is another master. Each method calls the same method of that master's Ring, with a timeout.
type Peer interface {
	Extents(ctx context.Context) ([]Extent, error)
	Read(ctx context.Context, want format.Span) ([]byte, error)
}

// Extent is a range of log entries whose events a peer fetches as one segment.
type Extent struct {
	format.Span
	Bytes int64
}

// Extents returns one extent for each segment, oldest first. Events that are only in memory belong
// to the last extent.
func (r *Ring) Extents(context.Context) (list []Extent, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, seg := range r.disk.segments {
		list = append(list, Extent{format.Span{From: seg.from, To: seg.to}, seg.size})
	}
	if len(list) == 0 {
		list = []Extent{{From: r.oldestIndex()}}
	}
	list[len(list)-1].To = r.lastIndex
	return list, nil
}

// Read returns encoded blocks from the start of a span, for a peer.
func (r *Ring) Read(ctx context.Context, want format.Span) ([]byte, error) {
	blocks, _, err := r.Export(ctx, streamName, want, maxReadBytes)
	return blocks, err
}

// fetchOlder runs one pass of the backfill, which fetches the events before the ring's oldest
// entry.
func (r *Ring) fetchOlder(ctx context.Context) error {
	if r.cfg.Peers == nil || !r.disk.isEnabled() {
		return nil
	}
	if oldest, last := r.Range(); oldest == 1 && last > 0 {
		return nil
	}
	peers, worstErr := r.cfg.Peers()
	for _, p := range peers {
		worstErr = backfill.WorseError(worstErr, r.fetchFrom(ctx, p))
	}
	return worstErr
}

func (r *Ring) fetchFrom(ctx context.Context, p Peer) error {
	extents, err := p.Extents(ctx)
	if err != nil {
		return err
	}
	for _, x := range slices.Backward(extents) {
		if r.Stats().SegmentBytes+x.Bytes > r.cfg.DiskBytes {
			continue
		}
		err := r.extendBackward(ctx, x.Span, func(want format.Span) ([]byte, error) {
			defer r.backfill.SetRemaining(want.From - extents[0].From)
			return fetchSpan(ctx, p, want)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func fetchSpan(ctx context.Context, p Peer, want format.Span) (blocks []byte, err error) {
	for from := uint64(0); from < want.From && want.From <= want.To && err == nil; {
		var more []byte
		from = want.From
		if more, err = p.Read(ctx, want); err == nil {
			err = format.ForEachBlock(more, func(k *format.Block) error { want.From = k.To + 1; return nil })
		}
		blocks = append(blocks, more...)
	}
	return blocks, err
}

// Refetch restarts the backfill. Call it when another master may have more events to offer.
func (r *Ring) Refetch() { r.backfill.Restart() }

// Backfill returns the progress of copying from other masters, counted in log entries.
func (r *Ring) Backfill() backfill.Progress { return r.backfill.Progress() }
