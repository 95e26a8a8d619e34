package mirror

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A deletion becomes due when the oldest full backup includes it, because no restore can then go
// back before it. The files that hold its tasks are then purged, which replaces them by their own
// stored bytes without those tasks.

const (
	// maxPurgeBytesPerPass limits how much one pass reads for purging, so that it does not delay
	// the next uploads.
	maxPurgeBytesPerPass = 256 << 20
	// deletionLag is how long after its deletion a task can still appear in an upload.
	deletionLag = time.Hour
)

// purgeState is an Uploader's progress in purging. It is not persisted, so a new leader reads each
// file that predates a deletion once.
type purgeState struct {
	listedAt        time.Time    // when the full backups were last listed
	purgeable       *deletionSet // nil if no deletions are due
	purgeableBefore int64        // deletions before this cluster time are due
	checked         map[chain.File]checkedFile
}

// checkedFile records what purging knows about a file.
type checkedFile struct {
	tasks       segment.Span // the lowest and highest task ID in the file
	purgedUntil int64        // the file has no task that was deleted before this time
}

// purge replaces the files that hold tasks whose deletion is due. prune deletes the originals
// afterwards.
func (u *Uploader) purge(ctx context.Context, s State) error {
	candidates := u.purgeCandidates()
	if len(candidates) == 0 { // Look for more deletions only now, because a new set forgets which tasks belong to deleted queues.
		return u.findPurgeableDeletions(ctx, s)
	}
	budget := int64(maxPurgeBytesPerPass)
	for _, source := range u.sources {
		for _, f := range candidates {
			if budget <= 0 {
				return nil
			}
			read, err := u.purgeFile(ctx, source, f.File, s)
			if err != nil {
				return err
			}
			if read {
				budget -= f.Size
			}
		}
	}
	for _, f := range candidates { // including the files that no source owns
		u.purgeProgress.checked[f.File] = checkedFile{u.purgeProgress.checked[f.File].tasks, u.purgeProgress.purgeableBefore}
	}
	return nil
}

// findPurgeableDeletions recomputes the due deletions from the time of the oldest full backup. It lists
// the store only while some deletion is not due yet.
func (u *Uploader) findPurgeableDeletions(ctx context.Context, s State) error {
	p := &u.purgeProgress
	var latest int64
	if n := len(s.Erasures); n > 0 {
		latest = s.Erasures[n-1].GetAt()
	}
	if latest == 0 || latest < p.purgeableBefore || time.Since(p.listedAt) < min(listInterval, u.cfg.FullInterval) {
		return nil
	}
	files, err := u.cfg.List(ctx, u.cluster)
	if err != nil {
		return err
	}
	p.listedAt = time.Now()
	files = slices.DeleteFunc(files, func(f chain.File) bool { return f.Kind != chain.Full })
	if len(files) == 0 {
		return nil
	}
	until := slices.MinFunc(files, func(a, b chain.File) int { return a.Time.Compare(b.Time) }).Time.UnixNano()
	if until <= p.purgeableBefore {
		return nil
	}
	due := newDeletionSet()
	err = u.forEachKnownDeletion(ctx, s, func(e *fsmpb.Erasure) {
		if e.GetAt() != 0 && e.GetAt() < until { // erasures from below feature level 6 have no time
			due.add(e)
		}
	})
	if err == nil {
		p.purgeable, p.purgeableBefore = due, until
	}
	return err
}

// purgeCandidates returns the files that may hold a task whose deletion is due.
func (u *Uploader) purgeCandidates() (candidates []*storedFile) {
	p := &u.purgeProgress
	if p.purgeable == nil {
		return nil
	}
	checked := map[chain.File]checkedFile{}
	for _, stream := range slices.Sorted(maps.Keys(u.files)) {
		redundant := redundantFiles(u.files[stream])
		for _, f := range u.files[stream] {
			if stream == manifestStream || redundant[f] {
				continue
			}
			known, ok := p.checked[f.File]
			if !ok {
				known = checkedFile{tasks: segment.Span{To: math.MaxUint64}, purgedUntil: f.Time.Add(-deletionLag).UnixNano()}
			}
			if p.purgeable.mayAffect(known.tasks, known.purgedUntil) {
				candidates = append(candidates, f)
			} else {
				known.purgedUntil = max(known.purgedUntil, p.purgeableBefore)
			}
			checked[f.File] = known
		}
	}
	p.checked = checked
	return candidates
}

// purgeFile purges a file if source owns its stream, and reports whether source owns it.
func (u *Uploader) purgeFile(ctx context.Context, source Source, f chain.File, s State) (owned bool, _ error) {
	p := &u.purgeProgress
	var before bytes.Buffer
	read := func() ([]byte, error) {
		owned = true
		err := readFile(ctx, u.cfg.Repository, f, &before)
		return before.Bytes(), err
	}
	found := checkedFile{tasks: segment.Span{From: math.MaxUint64}, purgedUntil: p.purgeableBefore}
	deleted := func(item segment.Item) bool {
		found.tasks.From = min(found.tasks.From, item.Task)
		found.tasks.To = max(found.tasks.To, item.Task)
		return p.purgeable.isErased(item)
	}
	after, err := source.Purge(ctx, f.Timeline, read, deleted)
	switch {
	case !owned:
		return false, err
	case errors.Is(err, backup.ErrDamaged), errors.Is(err, segment.ErrDamaged), err != nil && u.cfg.CheckKey(f) != nil:
		u.log.Warn("failed to remove deleted tasks from unreadable backup file", slog.String("file", f.Name()), slog.Any("err", err))
	case err != nil:
		return true, err
	case !bytes.Equal(after, before.Bytes()):
		purged := f
		purged.Time = f.Time.Add(-time.Nanosecond) // an earlier time makes the original file redundant
		purged, err = u.put(ctx, purged, after)
		if err != nil {
			return true, err
		}
		u.counters.Bytes.Add(uint64(purged.Size))
		u.markOutdated(s)
		p.checked[purged] = found
	}
	p.checked[f] = found
	return true, nil
}
