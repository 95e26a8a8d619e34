package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

var errNoSpace = errors.New("the archive has no space for its missing tasks")

// Peer is another master. Each method calls the same method of that master's Archive, with a
// timeout.
type Peer interface {
	Inventory(ctx context.Context) (Inventory, error)
	Read(ctx context.Context, r ReadRequest) ([]byte, error)
	Find(ctx context.Context, r FindRequest) ([]byte, error)
}

// peerOffer is a peer together with the records that it has.
type peerOffer struct {
	Peer
	have [fsm.SeriesCount]spans
}

// surveyPeers asks the other masters which records they have, and updates this master's ledger of
// expired and lost records from their responses. It returns the peers that responded together with
// their records, even if it also returns an error.
func (a *Archive) surveyPeers(ctx context.Context) (offers []peerOffer, worstErr error) {
	own, worstErr := a.Inventory(ctx)
	all := []Inventory{own}
	for _, p := range a.cfg.Peers() {
		v, err := p.Inventory(ctx)
		worstErr = backfill.WorseError(worstErr, err)
		if err == nil {
			all = append(all, v)
			offers = append(offers, peerOffer{p, v.Have})
		}
	}
	a.mergeInventories(all, worstErr == nil && a.isStateCurrent())
	a.mu.Lock()
	defer a.mu.Unlock()
	a.offers = slices.Clone(offers)
	return offers, worstErr
}

// fetcher is the goroutine that copies records from other masters.
type fetcher struct {
	*Archive
	blockReader
}

// fetchMissing runs one pass of the backfill. It fetches the series in priority order, and the
// newest records of each first.
func (f *fetcher) fetchMissing(ctx context.Context) (worstErr error) {
	if !f.isStateCurrent() {
		return backfill.ErrBehind
	}
	var offers []peerOffer
	f.mu.Lock()
	needsRecords := slices.ContainsFunc(seriesByPriority[:], func(seriesID fsm.Series) bool { return len(f.wantedSpans(seriesID)) > 0 })
	f.mu.Unlock()
	if needsRecords {
		offers, worstErr = f.surveyPeers(ctx)
	}
	f.mu.Lock()
	f.ledger.Partial = f.ledger.Partial && worstErr != nil
	f.mu.Unlock()
	for _, seriesID := range seriesByPriority {
		for _, o := range offers {
			for more := true; more; f.backfill.SetRemaining(f.Stats().Missing) {
				var err error
				more, err = f.fetchFile(ctx, o, seriesID)
				worstErr = backfill.WorseError(worstErr, err)
			}
		}
	}
	return worstErr
}

// wantedSpans returns the records to request from the other masters. The caller must hold mu.
//
// Until the backfill is done, the result also includes every record from before a restore that this
// master does not have, even if the ledger lists it as gone from the cluster. Such a record can
// still exist if the backup store was configured late.
func (a *Archive) wantedSpans(seriesID fsm.Series) spans {
	if a.Backfill().Done {
		return a.absentSpans(seriesID)
	}
	return segment.Between(a.erased.allErasedUpTo[seriesID]+1, a.state.Inherited[seriesID]).Minus(a.series[seriesID].coveredSpans()).Plus(a.absentSpans(seriesID)...)
}

// spansToFetch returns the offered records that this master needs and has space for. Evicted
// records are fetched again only when there is ample space, because they would otherwise be evicted
// immediately.
func (a *Archive) spansToFetch(seriesID fsm.Series, offered spans) (spans, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	want := a.wantedSpans(seriesID).Intersect(offered)
	switch {
	case len(want) == 0, a.err != nil:
		return nil, a.err
	case a.diskBytes+2*max(a.targetFileBytes(), maxBatchBytes) <= a.limitBytes:
		return want, nil
	}
	want = a.missingSpans(seriesID).Intersect(offered)
	if (len(want) == 0 && a.diskLimited) || (len(want) > 0 && a.diskBytes > a.limitBytes) {
		a.wakeWriter()
		return nil, errNoSpace
	}
	return want, nil
}

// fetchFile fetches records until they fill a file, and reports whether more may follow.
func (f *fetcher) fetchFile(ctx context.Context, o peerOffer, seriesID fsm.Series) (more bool, err error) {
	f.addFileMu.Lock()
	defer f.addFileMu.Unlock()
	want, err := f.spansToFetch(seriesID, o.have[seriesID])
	if len(want) == 0 {
		return false, err
	}
	f.mu.Lock()
	maxBytes := f.targetFileBytes()
	f.mu.Unlock()
	err = f.addFile(seriesID, want.Last(), func(out *fileWriter) error {
		for len(want) > 0 && (len(out.entries) == 0 || out.size < maxBytes) {
			start := time.Now()
			b, err := f.fetchBatch(ctx, &f.blockReader, o, ReadRequest{Series: seriesID, Span: want[len(want)-1]})
			if err != nil {
				return err
			}
			// Sleep for as long as the fetch took, so that both masters have time for other work.
			if err := errors.Join(out.add(b, &f.codec), sleep.For(ctx, time.Since(start))); err != nil {
				return err
			}
			want = want.Minus(spans{b.Span})
		}
		return nil
	})
	return err == nil, err
}

// addFile creates a file, which is named after one of its record numbers, calls fill to write it,
// and adds it to the archive. If fill fails, the blocks that it has written are kept. The caller
// must hold addFileMu.
func (a *Archive) addFile(seriesID fsm.Series, number uint64, fill func(*fileWriter) error) error {
	a.mu.Lock()
	erasureCount := a.erased.total
	a.mu.Unlock()
	path := a.newPath(seriesID, number)
	out, err := a.createFile(path+unfinishedSuffix, 0)
	if err != nil {
		return err
	}
	defer out.discard()
	if err = fill(out); len(out.entries) == 0 {
		return err
	}
	if err := out.f.Truncate(out.size); err != nil { // a write may have failed halfway
		return err
	}
	f, finishErr := a.commitFile(out, path, seriesID, erasureCount)
	if finishErr != nil {
		return finishErr
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.insertFile(f)
	if below := f.covers[0].From - 1; below < a.ledger.Floor[seriesID] {
		a.ledger.Floor[seriesID] = below
		a.ledger.EvictedUntil[seriesID] = min(a.ledger.EvictedUntil[seriesID], f.finished.min)
	}
	return err
}

// fetchBatch reads one block from a peer. It returns the block's records that lie within the
// requested span, and are neither deleted nor expired.
func (a *Archive) fetchBatch(ctx context.Context, x *blockReader, peer Peer, r ReadRequest) (*recordBatch, error) {
	block, err := peer.Read(ctx, r)
	if err != nil {
		return nil, err
	}
	raw, err := x.readRecords(bytes.NewReader(block), 0, int64(len(block)))
	if err != nil {
		return nil, err
	}
	covers := Span{From: x.block.From, To: x.block.To}
	if !(spans{covers}).Has(r.requiredRecordNumber()) {
		return nil, fmt.Errorf("got the records %d to %d, want %d", covers.From, covers.To, r.requiredRecordNumber())
	}
	return a.filterRecords(x, raw, covers, r.Span)
}

// Backfill returns the progress of copying from other masters, counted in tasks.
func (a *Archive) Backfill() backfill.Progress { return a.backfill.Progress() }
