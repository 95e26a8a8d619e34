package mirror

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

var errOutdated = errors.New("the file may have tasks whose deletion the cluster has forgotten")

// forgottenDeletions holds the erasures that a restored state no longer remembers. The sources
// apply only the remembered erasures themselves.
type forgottenDeletions struct {
	files []chain.File // the files of deletionStream

	set     *deletionSet // nil until a file needs it
	numbers segment.Span // the numbers of the erasures in set
}

// sinceUpload returns a set that includes every erasure that followed the upload of f and that the
// state has forgotten. It returns errOutdated if the store is missing some of them.
func (d *forgottenDeletions) sinceUpload(ctx context.Context, r chain.Repository, f chain.File, s State) (*deletionSet, error) {
	if d.set == nil {
		if err := d.load(ctx, r, s); err != nil {
			return nil, err
		}
	}
	if firstDeletionAfter(f, s.Erased) < d.numbers.From || d.numbers.To+1 < s.oldestDeletionNumber() {
		return nil, errOutdated
	}
	return d.set, nil
}

func (d *forgottenDeletions) load(ctx context.Context, r chain.Repository, s State) error {
	set := newDeletionSet()
	var numbers segment.Spans
	// After the restore point, the restored cluster and its origin give the same numbers to
	// different erasures. The stored erasures therefore count only if they lead up to the oldest
	// erasure in the state.
	agree := false
	for _, f := range d.files {
		if f.First > s.oldestDeletionNumber() || r.CheckKey(f) != nil {
			continue
		}
		list, err := readDeletions(ctx, r, f)
		if errors.Is(err, backup.ErrDamaged) {
			continue
		}
		if err != nil {
			return err
		}
		if forgotten := s.oldestDeletionNumber() - f.First; forgotten < uint64(len(list)) {
			agree = proto.Equal(list[forgotten], s.Erasures[0])
			list = list[:forgotten]
		}
		numbers = numbers.Plus(fileSpan(f))
		for _, e := range list {
			set.add(e)
		}
	}
	if !agree {
		set, numbers = newDeletionSet(), nil
	}
	for _, e := range s.Erasures { // the state may forget them during the restore
		set.add(e)
	}
	d.set = set
	d.numbers = segment.Span{From: oldestKnownDeletion(numbers, s), To: s.Erased}
	return nil
}
