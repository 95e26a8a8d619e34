package archive

import (
	"context"
	"math"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// Streams returns two sets of record numbers for each series name: those available from this master
// or a reachable peer, and those that the cluster retains. It takes the peers' records from a
// cache, which the fetcher refreshes as long as this master lacks any record.
func (a *Archive) Streams() (available, retained map[string]segment.Spans) {
	a.mu.Lock()
	defer a.mu.Unlock()
	available, retained = map[string]spans{}, map[string]spans{}
	for seriesID := range fsm.SeriesCount {
		name := seriesNames[seriesID]
		available[name] = a.series[seriesID].coveredSpans().Intersect(segment.Between(a.erased.allErasedUpTo[seriesID]+1, a.state.Counts[seriesID]))
		retained[name] = available[name].Plus(a.absentSpans(seriesID)...)
		for _, o := range a.offers {
			available[name] = available[name].Plus(o.have[seriesID].Intersect(retained[name])...)
		}
	}
	return available, retained
}

// Export returns encoded blocks that hold the records from want.From through last. It stops after
// about limit bytes.
func (a *Archive) Export(ctx context.Context, stream string, want Span, limit int) (blocks []byte, last uint64, err error) {
	var x blockReader
	seriesID := fsm.Series(slices.Index(seriesNames[:], stream))
	for want.From <= want.To && len(blocks) < limit && ctx.Err() == nil {
		b, err := a.readFirstBatch(ctx, &x, seriesID, want)
		if err != nil {
			return nil, 0, err
		}
		blocks, want.From = appendRecords(blocks, b, &x.codec), b.To+1
	}
	return blocks, want.From - 1, ctx.Err()
}

// readFirstBatch returns the records at the start of a span. It falls back to other masters if this
// master cannot read them.
func (a *Archive) readFirstBatch(ctx context.Context, x *blockReader, seriesID fsm.Series, want Span) (*recordBatch, error) {
	a.mu.Lock()
	offers := a.offers
	a.mu.Unlock()
	b, err := a.readBatchContaining(x, seriesID, want.From, want)
	for _, o := range offers {
		if err != nil && o.have[seriesID].Has(want.From) {
			b, err = a.fetchBatch(ctx, x, o, ReadRequest{Series: seriesID, Span: want, First: true})
		}
	}
	if err != nil {
		a.withdrawEvictedOffers(seriesID)
	}
	return b, err
}

// withdrawEvictedOffers removes the records that this master has evicted from the cached lists of
// the peers' records, because the peers have probably evicted them too. If a peer still has them,
// the next call of surveyPeers lists them again.
func (a *Archive) withdrawEvictedOffers(seriesID fsm.Series) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.offers = slices.Clone(a.offers)
	for i := range a.offers {
		have := &a.offers[i].have[seriesID]
		*have = have.Minus(segment.Between(1, a.ledger.Floor[seriesID]))
	}
}

// Import adds blocks that Export produced in the cluster from whose backup this cluster was
// restored. It skips records that were archived after the restored state. It calls read only if it
// needs part of the span and has space for it.
func (a *Archive) Import(_ context.Context, stream string, span Span, read func() ([]byte, error)) error {
	seriesID := fsm.Series(slices.Index(seriesNames[:], stream))
	if seriesID >= fsm.SeriesCount {
		return nil
	}
	a.addFileMu.Lock()
	defer a.addFileMu.Unlock()
	a.mu.Lock()
	first := max(span.From, a.erased.allErasedUpTo[seriesID]+1, a.ledger.Floor[seriesID]+1)
	want := segment.Between(first, min(span.To, a.state.Inherited[seriesID])).Minus(a.series[seriesID].coveredSpans())
	ready := a.loaded && (!a.diskLimited || a.diskBytes+a.targetFileBytes() <= a.limitBytes)
	a.mu.Unlock()
	if len(want) == 0 {
		return nil
	} else if !ready {
		return errNoSpace
	}
	blocks, err := read()
	if err != nil {
		return err
	}
	defer a.wakeWriter()
	var x blockReader
	return a.addFile(seriesID, want.Last(), func(out *fileWriter) error {
		return segment.ForEachBlock(blocks, func(k *segment.Block) error {
			covers := Span{From: k.From, To: k.To}
			raw, err := x.unpack(k)
			for _, within := range want.Intersect(spans{covers}) {
				var b *recordBatch
				if err == nil {
					b, err = a.filterRecords(&x, raw, covers, within)
				}
				if err == nil {
					err = out.add(b, &x.codec)
				}
			}
			return err
		})
	})
}

// Purge reads blocks that Export produced, and returns them without the records for which deleted
// returns true. It returns nil for a stream that is not the archive's.
func (a *Archive) Purge(_ context.Context, stream string, read func() ([]byte, error), deleted func(segment.Item) bool) (purged []byte, _ error) {
	if !slices.Contains(seriesNames[:], stream) {
		return nil, nil
	}
	blocks, err := read()
	if err != nil {
		return nil, err
	}
	var x blockReader
	err = segment.ForEachBlock(blocks, func(k *segment.Block) error {
		raw, err := x.unpack(k)
		if err != nil {
			return err
		}
		kept := newBatch(Span{From: k.From, To: k.To})
		changed := false
		err = forEachRecord(&x.tasks, raw, k.From, 0, math.MaxUint64, func(r Record) {
			if deleted(segment.Item{Task: r.ID, Queue: r.Queue, Series: int(seriesForRecord(r.Task)), Number: r.Number}) {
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
