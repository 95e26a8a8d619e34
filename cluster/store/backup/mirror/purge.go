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

// Purging removes deleted tasks from the files in the backup store. A deletion becomes purgeable
// once the oldest full backup includes it, because no restore can then go back before it. Each file
// that holds its tasks is then downloaded, and uploaded again without them.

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
	purgeable       *deletionSet // the deletions that no restore can go back before; nil until they are loaded
	purgeableBefore int64        // the cluster time of the oldest full backup
	checked         map[chain.File]checkedFile
}

// checkedFile records what is known about a file's tasks, so that it is not downloaded again to
// look for deleted ones.
type checkedFile struct {
	tasks       segment.Span // the lowest and highest task ID in the file
	purgedUntil int64        // all deletions before this time have been applied to the file
}

// purge rewrites the stored files without the tasks that were deleted before the oldest full
// backup. It leaves the original files for the prune method to delete.
func (u *Uploader) purge(ctx context.Context, s State) error {
	candidates := u.purgeCandidates()
	// Load newer deletions only when no file is left to purge. Loading replaces the deletionSet,
	// which loses what it has learned about which tasks belong to deleted queues.
	if len(candidates) == 0 {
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
	// Mark every candidate as checked, even if no source has recognized its stream.
	for _, f := range candidates {
		u.purgeProgress.checked[f.File] = checkedFile{u.purgeProgress.checked[f.File].tasks, u.purgeProgress.purgeableBefore}
	}
	return nil
}

// findPurgeableDeletions loads the deletions that happened before the oldest full backup, whose
// tasks may now be removed from the stored files. It lists the store only if some deletion is too
// recent for the set that it last loaded.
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
		if e.GetAt() != 0 && e.GetAt() < until { // deletions made below feature level 6 have no time
			due.add(e)
		}
	})
	if err == nil {
		p.purgeable, p.purgeableBefore = due, until
	}
	return err
}

// purgeCandidates returns the files that may hold a task that was deleted before the oldest full
// backup.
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

// purgeFile replaces a stored file by a copy without the deleted tasks. It does so only if the
// file's stream belongs to source, and reports whether it does.
func (u *Uploader) purgeFile(ctx context.Context, source Source, f chain.File, s State) (owned bool, _ error) {
	p := &u.purgeProgress
	var before bytes.Buffer
	read := func() ([]byte, error) {
		owned = true
		err := u.cfg.Read(ctx, f, &before)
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
		// Of two files with the same range, the older is kept. Backdating the copy therefore gets
		// the original deleted.
		purged.Time = f.Time.Add(-time.Nanosecond)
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
