package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	targetFileBytes = 8 << 20
	// maxFileAge is the age at which a stored file is replaced by a fresh export of its contents.
	// That removes any deleted tasks that purging has missed. It exceeds the archive's default
	// retention.
	maxFileAge = 31 * 24 * time.Hour
	// maxDeletionsSinceUpload is the number of deletions after which a stored file is replaced by a
	// fresh export of its contents. It bounds the deletions that purging and restoring hold in
	// memory.
	maxDeletionsSinceUpload = 1 << 22
	// listInterval is how often the store is listed to detect lost files.
	listInterval = time.Hour
)

// State is the information about the master that an Uploader needs for one pass.
type State struct {
	Now    time.Time // the cluster's time
	Erased uint64    // the total number of deletions so far
	// Complete is set once this master has finished copying history from the other masters. Any
	// history that it still lacks is then gone from the cluster.
	Complete bool

	Erasures []*fsmpb.Erasure // the latest deletions, oldest first
}

// Uploader backs up the history during one term of a leader. Only Age and
// SaveDeletions are safe for concurrent use.
type Uploader struct {
	cfg           chain.Config
	cluster       string
	dir           string
	sources       []Source
	counters      *chain.Counters
	log           *slog.Logger
	lastSuccessAt atomic.Pointer[time.Time]
	deletions     deletionLog

	files        map[string][]*storedFile // by stream
	listedAt     time.Time
	lastManifest []byte    // the manifest last written; reset when the store is listed
	failing      bool      // the last pass failed
	warnedAt     time.Time // when a failure to delete a file was last logged
	// unneededSince records, for each stored file, since when the cluster has retained none of its
	// contents.
	unneededSince map[chain.File]time.Time
	purgeProgress purgeState
}

// storedFile is a history file in the backup store.
type storedFile struct {
	chain.File
	outdated bool // the file must be replaced by a fresh export; see markOutdated
}

// NewUploader returns an Uploader for a master that has just become the leader. Sources whose items
// name their task's queue must come before the others, such as stored output. Purging learns from
// the former which tasks belong to a deleted queue.
func NewUploader(cfg chain.Config, cluster string, spool *DeletionSpool, counters *chain.Counters, log *slog.Logger, sources ...Source) *Uploader {
	return &Uploader{
		cfg: cfg, cluster: cluster, dir: Dir(cluster), sources: sources, counters: counters, log: log,
		deletions: deletionLog{spool: spool}, unneededSince: map[chain.File]time.Time{},
	}
}

// Age returns how long ago the Uploader last succeeded. It keeps growing while calls of Pass fail
// or hang.
func (u *Uploader) Age() time.Duration {
	return time.Since(*cmp.Or(u.lastSuccessAt.Load(), new(time.Now())))
}

// Pass runs one round of the backup. It uploads the history that the backup store is missing, and
// deletes the files that are no longer needed. An error in one stream does not block the uploads of
// the others.
func (u *Uploader) Pass(ctx context.Context, s State) (firstErr error) {
	u.lastSuccessAt.CompareAndSwap(nil, new(time.Now()))
	defer func() {
		u.failing = firstErr != nil
		if !u.failing {
			u.lastSuccessAt.Store(new(time.Now()))
		}
	}()
	if err := u.refreshListing(ctx); err != nil {
		return err
	}
	if err := u.SaveDeletions(ctx, s); err != nil {
		return err
	}
	u.markOutdated(s)
	retained := map[string]segment.Spans{}
	for _, source := range u.sources {
		have, sourceRetained := source.Streams()
		maps.Copy(retained, sourceRetained)
		for _, stream := range slices.Sorted(maps.Keys(have)) {
			firstErr = cmp.Or(firstErr, u.mergeSmallFiles(ctx, stream, have[stream]))
			firstErr = cmp.Or(firstErr, u.upload(ctx, source, stream, have[stream], s))
		}
	}
	if firstErr == nil {
		firstErr = u.writeManifest(ctx, retained, s)
	}
	if firstErr == nil {
		firstErr = u.purge(ctx, s)
	}
	for stream := range u.files {
		if firstErr == nil {
			u.prune(ctx, stream, retained[stream], s)
		}
	}
	if firstErr == nil {
		u.pruneDeletions(ctx, s)
	}
	return firstErr
}

func (u *Uploader) refreshListing(ctx context.Context) error {
	if time.Since(u.listedAt) < listInterval && !u.failing {
		return nil
	}
	u.deletions.mu.Lock()
	defer u.deletions.mu.Unlock()
	files, err := u.cfg.List(ctx, u.dir)
	if err != nil {
		return err
	}
	u.deletions.files, files = splitDeletionFiles(files)
	u.deletions.listed = true
	u.files = map[string][]*storedFile{}
	u.listedAt = time.Now()
	u.lastManifest = nil
	for _, f := range files {
		u.files[f.Timeline] = append(u.files[f.Timeline], &storedFile{File: f})
	}
	return nil
}

// markOutdated flags the stored files that must be replaced by a fresh export. These are the files
// that have another encryption key, have reached maxFileAge, are more than maxDeletionsSinceUpload
// deletions old, or predate the known deletions. A restore can use a file only if all deletions
// since its upload are known.
func (u *Uploader) markOutdated(s State) {
	known := int32(min(u.countKnownDeletions(s), maxDeletionsSinceUpload))
	for stream, files := range u.files {
		if stream == manifestStream {
			continue
		}
		for _, f := range files {
			f.outdated = f.Key != u.cfg.KeyID() || s.Now.Sub(f.Time) >= maxFileAge || deletionsSinceUpload(f.File, s.Erased) > known
		}
	}
}

// currentSpans returns the ranges of a stream that are stored in files that need no replacement.
func (u *Uploader) currentSpans(stream string) segment.Spans {
	return u.spansWhere(stream, func(f *storedFile) bool { return !f.outdated })
}

// spansWhere returns the positions in the selected files of a stream.
func (u *Uploader) spansWhere(stream string, selected func(*storedFile) bool) (all segment.Spans) {
	for _, f := range u.files[stream] {
		if selected(f) {
			all = append(all, fileSpan(f.File))
		}
	}
	return all.Plus()
}

func (u *Uploader) upload(ctx context.Context, source Source, stream string, have segment.Spans, s State) error {
	// Upload new data and the replacements of outdated files as separate files. A restore that uses
	// an outdated file can then skip its replacement entirely.
	missing := have.Minus(u.currentSpans(stream))
	outdated := u.spansWhere(stream, func(f *storedFile) bool { return f.outdated })
	for _, want := range slices.Concat(missing.Minus(outdated), missing.Intersect(outdated)) {
		for want.From <= want.To {
			blocks, last, err := source.Export(ctx, stream, want, targetFileBytes)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				next := firstExportable(source, stream, want)
				if next == want.From {
					return err
				}
				// The source is at its size limit, and has evicted the start of the range during
				// this pass. Continue with what it still has.
				want.From = next
				continue
			}
			f, err := u.put(ctx, newFile(u.dir, stream, segment.Span{From: want.From, To: last}, s), blocks)
			if err != nil {
				return err
			}
			u.counters.Bytes.Add(uint64(f.Size))
			// Count each upload as a success for Age, because the first pass can take hours.
			if !u.failing {
				u.lastSuccessAt.Store(new(time.Now()))
			}
			want.From = last + 1
		}
	}
	return nil
}

// firstExportable returns the first position of a span that a source can export now, or span.To+1
// if there is none.
func firstExportable(source Source, stream string, span segment.Span) uint64 {
	have, _ := source.Streams()
	if rest := have[stream].Intersect(segment.Spans{span}); len(rest) > 0 {
		return rest[0].From
	}
	return span.To + 1
}

// newFile describes a file whose content is read from the cluster now.
func newFile(dir, stream string, span segment.Span, s State) chain.File {
	return chain.File{Cluster: dir, Timeline: stream, Kind: chain.History, First: span.From, Last: span.To, Time: s.Now.UTC(), Mark: uint32(s.Erased)}
}

func (u *Uploader) put(ctx context.Context, f chain.File, content []byte) (chain.File, error) {
	f, err := u.cfg.Write(ctx, f, content)
	if err == nil {
		u.files[f.Timeline] = append(u.files[f.Timeline], &storedFile{File: f})
	}
	return f, err
}
