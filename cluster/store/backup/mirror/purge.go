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

// A deletion is due when the oldest full backup has it, because no restore can then go back before it. The files that
// have its tasks are purged: replaced by their own stored bytes without those tasks.

const (
	// purgeBytes is how much one pass reads for purging, so that it does not hold up the next uploads.
	purgeBytes = 256 << 20
	// sweepTime is how long after its deletion a task can still get into an upload.
	sweepTime = time.Hour
)

// purger is the state of an Uploader's purging. A new leader lacks it, and reads the files that predate a deletion once.
type purger struct {
	listedAt time.Time  // of the full backups
	due      *deletions // nil: there are none
	dueUntil int64      // the cluster's time before which they have happened
	checked  map[chain.File]checkedFile
}

// checkedFile describes a file that has been read.
type checkedFile struct {
	tasks segment.Span // the lowest and the highest id in it
	until int64        // it has no task that was deleted before this time
}

// purge replaces the files that have tasks whose deletion is due. prune then deletes the originals.
func (u *Uploader) purge(ctx context.Context, s State) error {
	suspects := u.suspectFiles()
	if len(suspects) == 0 { // not earlier, because it forgets the tasks of deleted queues
		return u.findDueDeletions(ctx, s)
	}
	budget := int64(purgeBytes)
	for _, source := range u.sources {
		for _, f := range suspects {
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
	for _, f := range suspects { // including those that no source knows
		u.purger.checked[f.File] = checkedFile{u.purger.checked[f.File].tasks, u.purger.dueUntil}
	}
	return nil
}

// findDueDeletions looks for the oldest full backup while a deletion is waiting for it.
func (u *Uploader) findDueDeletions(ctx context.Context, s State) error {
	p := &u.purger
	var latest int64
	if n := len(s.Erasures); n > 0 {
		latest = s.Erasures[n-1].GetAt()
	}
	if latest == 0 || latest < p.dueUntil || time.Since(p.listedAt) < min(listEvery, u.cfg.FullInterval) {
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
	if until <= p.dueUntil {
		return nil
	}
	due := newDeletions()
	err = u.eachKnownDeletion(ctx, s, func(e *fsmpb.Erasure) {
		if e.GetAt() != 0 && e.GetAt() < until { // those from below level 6 have no time
			due.add(e)
		}
	})
	if err == nil {
		p.due, p.dueUntil = due, until
	}
	return err
}

// suspectFiles returns the files that can have a task whose deletion is due.
func (u *Uploader) suspectFiles() (suspects []*stored) {
	p := &u.purger
	if p.due == nil {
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
				known = checkedFile{tasks: segment.Span{To: math.MaxUint64}, until: f.Time.Add(-sweepTime).UnixNano()}
			}
			if p.due.touches(known.tasks, known.until) {
				suspects = append(suspects, f)
			} else {
				known.until = max(known.until, p.dueUntil)
			}
			checked[f.File] = known
		}
	}
	p.checked = checked
	return suspects
}

// purgeFile purges a file if it belongs to a source, and reports whether it does.
func (u *Uploader) purgeFile(ctx context.Context, source Source, f chain.File, s State) (own bool, _ error) {
	p := &u.purger
	var before bytes.Buffer
	read := func() ([]byte, error) {
		own = true
		err := readFile(ctx, u.cfg.Repository, f, &before)
		return before.Bytes(), err
	}
	found := checkedFile{tasks: segment.Span{From: math.MaxUint64}, until: p.dueUntil}
	deleted := func(item segment.Item) bool {
		found.tasks.From = min(found.tasks.From, item.Task)
		found.tasks.To = max(found.tasks.To, item.Task)
		return p.due.match(item)
	}
	after, err := source.Purge(ctx, f.Timeline, read, deleted)
	switch {
	case !own:
		return false, err
	case errors.Is(err, backup.ErrDamaged), errors.Is(err, segment.ErrDamaged), err != nil && u.cfg.CheckKey(f) != nil:
		u.log.Warn("deleted tasks not removed from an unreadable backup file", slog.String("file", f.Name()), slog.Any("err", err))
	case err != nil:
		return true, err
	case !bytes.Equal(after, before.Bytes()):
		purged := f
		purged.Time = f.Time.Add(-time.Nanosecond) // the older of two files makes the other redundant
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
