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

var errNoRoom = errors.New("the archive has no room for the tasks that it lacks")

// Peer is another master. Its methods call those of its Archive, with a time limit.
type Peer interface {
	Inventory(ctx context.Context) (Inventory, error)
	Read(ctx context.Context, r ReadRequest) ([]byte, error)
	Find(ctx context.Context, r FindRequest) ([]byte, error)
}

// offer is what a peer has.
type offer struct {
	Peer
	have     [fsm.SeriesCount]spans
	released bool // see LegacyInventory
}

// survey asks the other masters what they have and what is gone. The offers are valid even with an error.
func (a *Archive) survey(ctx context.Context) (offers []offer, failed error) {
	own, failed := a.Inventory(ctx)
	all := []Inventory{own}
	for _, p := range a.cfg.Peers() {
		v, err := p.Inventory(ctx)
		if failed = backfill.WorseError(failed, err); err == nil {
			all, offers = append(all, v), append(offers, offer{p, v.Have, v.Final[0] == unknown})
		}
	}
	a.merge(all, failed == nil && a.current())
	a.mu.Lock()
	defer a.mu.Unlock()
	a.offers = slices.DeleteFunc(slices.Clone(offers), func(o offer) bool { return o.released })
	return offers, failed
}

// fetcher is the goroutine that copies records from other masters.
type fetcher struct {
	*Archive
	reader
}

// fetchMissing is a pass of the backfill: by the worth of the series, and the newest first.
func (k *fetcher) fetchMissing(ctx context.Context) (failed error) {
	if !k.current() {
		return backfill.ErrBehind
	}
	var offers []offer
	k.mu.Lock()
	lacking := slices.ContainsFunc(byWorth[:], func(which fsm.Series) bool { return len(k.sought(which)) > 0 })
	k.mu.Unlock()
	if lacking {
		offers, failed = k.survey(ctx)
	}
	k.mu.Lock()
	k.ledger.Partial = k.ledger.Partial && failed != nil
	k.mu.Unlock()
	for _, which := range byWorth {
		for _, o := range offers {
			for more := true; more; k.backfill.SetRemaining(k.Stats().Missing) {
				var err error
				more, err = k.fetchFile(ctx, o, which)
				failed = backfill.WorseError(failed, err)
			}
		}
	}
	return failed
}

// sought returns the records to ask the other masters for. Those from before a restore can count as gone and
// exist all the same, if the backup store was configured late. With mu held.
func (a *Archive) sought(which fsm.Series) spans {
	if a.Backfill().Done {
		return a.lacks(which)
	}
	return segment.Between(a.erased.all[which]+1, a.state.Inherited[which]).Minus(a.series[which].have()).Plus(a.lacks(which)...)
}

// wanted returns those of some records that this master lacks and has room for. What it has removed for
// room comes back only when there is plenty, or it would go again at once.
func (a *Archive) wanted(which fsm.Series, offered spans) (spans, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	want := a.sought(which).Intersect(offered)
	switch {
	case len(want) == 0, a.err != nil:
		return nil, a.err
	case a.bytes+2*max(a.fileBytes(), batchBytes) <= a.limit:
		return want, nil
	}
	if want = a.missing(which).Intersect(offered); len(want) == 0 && a.squeezed || len(want) > 0 && a.bytes > a.limit {
		a.wakeWriter()
		return nil, errNoRoom
	}
	return want, nil
}

// fetchFile fetches records until they fill a file, and reports whether more may follow.
func (k *fetcher) fetchFile(ctx context.Context, o offer, which fsm.Series) (more bool, err error) {
	k.adding.Lock()
	defer k.adding.Unlock()
	want, err := k.wanted(which, o.have[which])
	if len(want) == 0 {
		return false, err
	}
	k.mu.Lock()
	most := k.fileBytes()
	k.mu.Unlock()
	err = k.addFile(which, want.Last(), func(out *output) error {
		for len(want) > 0 && (len(out.entries) == 0 || out.size < most) {
			began := time.Now()
			b, err := k.fetchBatch(ctx, &k.reader, o, ReadRequest{Series: which, Span: want[len(want)-1]})
			if err != nil {
				return err
			}
			// It rests as long as it has worked, which leaves both masters time for their tasks.
			if err := errors.Join(out.add(b, &k.codec), sleep.For(ctx, time.Since(began))); err != nil {
				return err
			}
			want = want.Minus(spans{b.Span})
		}
		return nil
	})
	return err == nil, err
}

// addFile adds a file that is named after one of its records. What fill has written before an error is kept.
// With adding held.
func (a *Archive) addFile(which fsm.Series, number uint64, fill func(*output) error) error {
	a.mu.Lock()
	erased := a.erased.total
	a.mu.Unlock()
	path := a.newPath(which, number)
	out, err := a.create(path+unfinished, 0)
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
	f, failed := a.finish(out, path, which, erased)
	if failed != nil {
		return failed
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.insert(f)
	if below := f.covers[0].From - 1; below < a.ledger.Floor[which] {
		a.ledger.Floor[which] = below
		a.ledger.EvictedUntil[which] = min(a.ledger.EvictedUntil[which], f.finished.min)
	}
	return err
}

func (a *Archive) fetchBatch(ctx context.Context, x *reader, peer Peer, r ReadRequest) (*batch, error) {
	block, err := peer.Read(ctx, r)
	if err != nil {
		return nil, err
	}
	raw, err := x.records(bytes.NewReader(block), 0, int64(len(block)))
	if err != nil {
		return nil, err
	}
	covers := Span{From: x.block.From, To: x.block.To}
	if !(spans{covers}).Has(r.number()) {
		return nil, fmt.Errorf("got the records %d to %d, want %d", covers.From, covers.To, r.number())
	}
	return a.sift(x, raw, covers, r.Span)
}

// Backfill returns the progress of the copy from other masters, in tasks.
func (a *Archive) Backfill() backfill.Progress { return a.backfill.Progress() }
