package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// filesPerMerge is how many adjacent small files are merged into one. Without merging, a quiet
// cluster would leave thousands of files a day.
const filesPerMerge = 16

// mergeSmallFiles concatenates groups of adjacent small files in a stream. It leaves the originals
// for the prune method to delete.
func (u *Uploader) mergeSmallFiles(ctx context.Context, stream string, have segment.Spans) error {
	if len(u.files[stream]) < filesPerMerge {
		return nil
	}
	mergeable := have.Minus(u.spansWhere(stream, func(f *storedFile) bool { return f.outdated }))
	redundant := redundantFiles(u.files[stream])
	files := slices.DeleteFunc(slices.Clone(u.files[stream]), func(f *storedFile) bool {
		return redundant[f] || !covers(mergeable, f.File)
	})
	slices.SortFunc(files, func(a, b *storedFile) int { return cmp.Compare(a.First, b.First) })
	for len(files) >= filesPerMerge {
		if !isWorthMerging(files[:filesPerMerge]) {
			files = files[1:]
			continue
		}
		if err := u.concatenate(ctx, files[:filesPerMerge]); err != nil {
			return err
		}
		files = files[filesPerMerge:]
	}
	return nil
}

// isWorthMerging reports whether the given files hold adjacent ranges, and the merged file would be
// small and at least twice the size of its largest input. The doubling bounds how often a byte is
// uploaded.
func isWorthMerging(run []*storedFile) bool {
	var sum, largest int64
	for i, f := range run {
		if i > 0 && f.First != run[i-1].Last+1 {
			return false
		}
		sum += f.Size
		largest = max(largest, f.Size)
	}
	return sum <= targetFileBytes/2 && largest <= sum/2
}

// concatenate stores the contents of adjacent files as one file, which takes the time of the oldest
// input.
func (u *Uploader) concatenate(ctx context.Context, run []*storedFile) error {
	var content bytes.Buffer
	for _, f := range run {
		err := u.cfg.Read(ctx, f.File, &content)
		if errors.Is(err, backup.ErrDamaged) { // the next pass finds the range missing, and uploads it again
			return errors.Join(err, u.cfg.Remove(ctx, f.File))
		}
		if err != nil {
			return err
		}
	}
	joined := slices.MinFunc(run, olderFirst).File
	joined.First = run[0].First
	joined.Last = run[len(run)-1].Last
	joined, err := u.put(ctx, joined, content.Bytes())
	if err == nil {
		u.counters.Bytes.Add(uint64(joined.Size))
	}
	return err
}
