package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A search queries other masters for the records that this master does not have or cannot read. The
// peers apply the filter. The querying master applies the rest of the query, including the
// deletions that it knows of.

// The limits of one page from a peer.
const (
	maxPeerPageRecords = 2000
	maxPeerPageBytes   = 512 << 10
	peerPageTimeout    = time.Second
)

// FindRequest asks a peer for the matches with the greatest IDs among the records in Among.
type FindRequest struct {
	Among     [fsm.SeriesCount]spans
	Low, High uint64
	Filter    []byte // an encoded TaskFilter
	UniqueKey string
	RequestID string // a peer of the previous release ignores it
}

// Find runs a search for a peer, and returns the matches as one block of records. The block's From
// field is not a record number here, so decoding starts at record number 0. Instead, From is the
// lowest task ID searched: the block has all matches from that ID upward.
func (a *Archive) Find(ctx context.Context, r FindRequest) ([]byte, error) {
	q := Query{Low: r.Low, High: r.High, Filter: new(fsmpb.TaskFilter), UniqueKey: r.UniqueKey, RequestID: r.RequestID, Limit: maxPeerPageRecords, For: peerPageTimeout, onlyRecords: &r.Among}
	q.searchesValues = len(r.Among[fsm.SeriesValues]) > 0
	if err := proto.Unmarshal(r.Filter, q.Filter); err != nil {
		return nil, err
	}
	found, err := a.Search(ctx, q)
	if err != nil || found.Incomplete || !a.isStateCurrent() {
		return nil, cmp.Or(err, errRecordAbsent)
	}
	slices.SortFunc(found.Records, func(a, b Record) int { return cmp.Compare(a.Number, b.Number) })
	b, p := newBatch(Span{}), new(recordPacker)
	for _, r := range found.Records {
		b.add(p, r)
	}
	k := segment.Block{From: found.Low, Body: b.raw}
	return k.Append(nil), nil
}

// hasRelevantGaps reports whether records that were not searched could change the result. It first
// removes two groups from s.unsearched: records that are gone from the whole cluster, and evicted
// records whose IDs or times rule out a match.
func (s *searchState) hasRelevantGaps() bool {
	if s.Low == s.High && len(s.results.Records) > 0 {
		return false
	}
	a := s.archive
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range s.unsearched {
		s.unsearched[i] = s.unsearched[i].Minus(a.ledger.Gone[i])
		if evicted := &a.series[i].evictedSummary; !s.overlaps(&evicted.recordBounds) {
			s.unsearched[i] = s.unsearched[i].Minus(evicted.covers)
		}
	}
	return slices.ContainsFunc(s.unsearched[:], func(x spans) bool { return len(x) > 0 })
}

// queryPeers adds the matches among the unsearched records that other masters have.
func (s *searchState) queryPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout/2+s.For)
	defer cancel()
	// The error is ignored. If only an unresponsive master has a record, that record stays in
	// s.unsearched.
	offers, _ := s.archive.surveyPeers(ctx)
	for _, o := range offers {
		r, count := FindRequest{High: s.High, UniqueKey: s.UniqueKey, RequestID: s.RequestID}, 0
		for i, have := range o.have {
			r.Among[i] = s.unsearched[i].Intersect(have)
			count += len(r.Among[i])
		}
		if count > 0 && s.queryPeer(ctx, o, r) == nil {
			for i := range s.unsearched {
				s.unsearched[i] = s.unsearched[i].Minus(r.Among[i])
			}
		}
	}
}

func (s *searchState) queryPeer(ctx context.Context, p Peer, r FindRequest) (err error) {
	if r.Filter, err = proto.Marshal(s.Filter); err != nil {
		return err
	}
	for start := time.Now(); r.High >= s.low && !s.stopIfTimedOut(start, r.High); r.High = s.block.From - 1 {
		r.Low = s.low
		page, err := p.Find(ctx, r)
		if err != nil {
			return err
		}
		if err := s.block.Read(bytes.NewReader(page), 0, int64(len(page))); err != nil {
			return err
		}
		if s.block.From < r.Low || s.block.From > r.High {
			return errors.New("the page is outside the range of the search")
		}
		if err := s.collect(s.block.Body, 0); err != nil {
			return err
		}
	}
	return nil
}
