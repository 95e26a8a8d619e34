package archive

import (
	"context"
	"math"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// Streams returns the records that this master or a reachable one has, and those that the cluster keeps, by the name of
// their series. While this master lacks any, the fetcher keeps the offers up to date.
func (a *Archive) Streams() (have, kept map[string]segment.Spans) {
	a.mu.Lock()
	defer a.mu.Unlock()
	have, kept = map[string]spans{}, map[string]spans{}
	for which := range fsm.SeriesCount {
		name := seriesNames[which]
		have[name] = a.series[which].have().Intersect(segment.Between(a.erased.all[which]+1, a.state.Counts[which]))
		kept[name] = have[name].Plus(a.lacks(which)...)
		for _, o := range a.offers {
			have[name] = have[name].Plus(o.have[which].Intersect(kept[name])...)
		}
	}
	return have, kept
}

// Export returns blocks with the records from the beginning of a span up to last. It stops at about limit bytes.
func (a *Archive) Export(ctx context.Context, stream string, want Span, limit int) (blocks []byte, last uint64, err error) {
	var x reader
	which := fsm.Series(slices.Index(seriesNames[:], stream))
	for want.From <= want.To && len(blocks) < limit && ctx.Err() == nil {
		b, err := a.firstBatch(ctx, &x, which, want)
		if err != nil {
			return nil, 0, err
		}
		blocks, want.From = appendRecords(blocks, b, &x.codec), b.To+1
	}
	return blocks, want.From - 1, ctx.Err()
}

// firstBatch returns the records at the beginning of a span, from another master if this one cannot read them.
func (a *Archive) firstBatch(ctx context.Context, x *reader, which fsm.Series, want Span) (*batch, error) {
	a.mu.Lock()
	offers := a.offers
	a.mu.Unlock()
	b, err := a.batchWith(x, which, want.From, want)
	for _, o := range offers {
		if err != nil && o.have[which].Has(want.From) {
			b, err = a.fetchBatch(ctx, x, o, ReadRequest{Series: which, Span: want, First: true})
		}
	}
	if err != nil {
		a.withdrawEvictedOffers(which)
	}
	return b, err
}

// withdrawEvictedOffers forgets that other masters have records for which this one has had no room. They have probably
// removed those too. Otherwise the next survey finds the records again.
func (a *Archive) withdrawEvictedOffers(which fsm.Series) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.offers = slices.Clone(a.offers)
	for i := range a.offers {
		have := &a.offers[i].have[which]
		*have = have.Minus(segment.Between(1, a.ledger.Floor[which]))
	}
}

// Import adds what Export returned in the cluster from whose backup this one was restored. It leaves out what was
// archived after the restored state, and calls read only if it needs some of the span and has room.
func (a *Archive) Import(_ context.Context, stream string, span Span, read func() ([]byte, error)) error {
	which := fsm.Series(slices.Index(seriesNames[:], stream))
	if which >= fsm.SeriesCount {
		return nil
	}
	a.adding.Lock()
	defer a.adding.Unlock()
	a.mu.Lock()
	first := max(span.From, a.erased.all[which]+1, a.ledger.Floor[which]+1)
	want := segment.Between(first, min(span.To, a.state.Inherited[which])).Minus(a.series[which].have())
	ready := a.loaded && (!a.squeezed || a.bytes+a.fileBytes() <= a.limit)
	a.mu.Unlock()
	if len(want) == 0 {
		return nil
	} else if !ready {
		return errNoRoom
	}
	blocks, err := read()
	if err != nil {
		return err
	}
	defer a.wakeWriter()
	var x reader
	return a.addFile(which, want.Last(), func(out *output) error {
		return segment.ForEachBlock(blocks, func(k *segment.Block) error {
			covers := Span{From: k.From, To: k.To}
			raw, err := x.unpack(k)
			for _, within := range want.Intersect(spans{covers}) {
				var b *batch
				if err == nil {
					b, err = a.sift(&x, raw, covers, within)
				}
				if err == nil {
					err = out.add(b, &x.codec)
				}
			}
			return err
		})
	})
}

// Purge returns what Export returned, without the records that deleted reports.
func (a *Archive) Purge(_ context.Context, stream string, read func() ([]byte, error), deleted func(segment.Item) bool) (purged []byte, _ error) {
	if !slices.Contains(seriesNames[:], stream) {
		return nil, nil
	}
	blocks, err := read()
	if err != nil {
		return nil, err
	}
	var x reader
	err = segment.ForEachBlock(blocks, func(k *segment.Block) error {
		raw, err := x.unpack(k)
		if err != nil {
			return err
		}
		kept := newBatch(Span{From: k.From, To: k.To})
		changed := false
		err = eachRecord(&x.tasks, raw, k.From, 0, math.MaxUint64, func(r Record) {
			if deleted(segment.Item{Task: r.ID, Queue: r.Queue, Series: int(seriesOf(r.Task)), Number: r.Number}) {
				changed = true
			} else {
				kept.add(&x.packer, r)
			}
		})
		if changed {
			purged = appendRecords(purged, kept, &x.codec)
		} else {
			purged = k.Append(purged)
		}
		return err
	})
	return purged, err
}
