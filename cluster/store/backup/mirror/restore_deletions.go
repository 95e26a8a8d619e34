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

// forgottenDeletions loads from the backup store the deletions that are too old to be in the
// restored state, which retains only the latest ones. The history stores apply only the state's
// deletions when they import a file, so the restore must apply these.
type forgottenDeletions struct {
	files []chain.File // the files in the backup store that list the deletions

	set     *deletionSet // the loaded deletions; nil until the first call of sinceUpload
	numbers segment.Span // the range of sequence numbers that set covers without a gap
}

// sinceUpload returns a set that includes every deletion since the upload of f, even those that are
// too old to be in s.Erasures. It returns errOutdated if the backup store is missing some of them.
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
	// Deletions are numbered sequentially. After the restore point, the restored cluster and the
	// original cluster use the same numbers for different deletions. The stored deletions are
	// therefore used only if they include the oldest deletion in s.Erasures, under the same number.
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
		for i, e := range list {
			if f.First+uint64(i) > numbers.Last() { // the files of several masters can overlap
				set.add(e)
			}
		}
		numbers = numbers.Plus(fileSpan(f))
	}
	if !agree {
		set, numbers = newDeletionSet(), nil
	}
	// Add the state's own deletions too, because the state may drop them while the restore runs.
	for _, e := range s.Erasures {
		set.add(e)
	}
	d.set = set
	d.numbers = segment.Span{From: oldestKnownDeletion(numbers, s), To: s.Erased}
	return nil
}
