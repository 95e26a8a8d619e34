package mirror

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// covers reports whether spans include every position of a file.
func covers(spans segment.Spans, f chain.File) bool {
	return len(segment.Spans{fileSpan(f)}.Minus(spans)) == 0
}

// olderFirst orders files by the age of their content. A merged file sorts before its inputs.
func olderFirst(a, b *storedFile) int {
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(b.Last-b.First, a.Last-a.First), cmp.Compare(a.Sum, b.Sum))
}

// redundantFiles returns the files whose ranges are covered by older files of the same stream.
//
// A file that is marked as outdated is compared only with other outdated files that were uploaded
// after the same number of deletions. Copies from different times omit different deleted tasks, so
// each is needed for different restore points.
func redundantFiles(files []*storedFile) map[*storedFile]bool {
	type group struct {
		stream   string
		outdated bool
		mark     uint32
	}
	older := map[group]segment.Spans{}
	redundant := map[*storedFile]bool{}
	for _, f := range slices.SortedFunc(slices.Values(files), olderFirst) {
		g := group{stream: f.Timeline, outdated: f.outdated}
		if f.outdated {
			g.mark = f.Mark
		}
		if covers(older[g], f.File) {
			redundant[f] = true
		} else {
			older[g] = older[g].Plus(fileSpan(f.File))
		}
	}
	return redundant
}
