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
	fileBytes = 8 << 20
	// maxAge is when a range is uploaded again, which removes the deleted tasks that purging has missed. It exceeds the archive's default retention.
	maxAge = 31 * 24 * time.Hour
	// maxDeletions is after how many deletions a range is uploaded again, which bounds the memory for purging and restoring.
	maxDeletions = 1 << 22
	// listEvery is how often the store is listed to find out whether it has lost a file.
	listEvery = time.Hour
)

// State is what an Uploader needs to know about its master for one pass.
type State struct {
	Now      time.Time // the cluster's time
	Erased   uint64    // see fsm.Archive
	Complete bool      // the master has finished copying history, so what it lacks is gone

	Erasures []*fsmpb.Erasure // see fsm.Archive
}

// Uploader backs up the history during one term of a leader. Only Age, RecordDeletions and
// SaveDeletions are safe for concurrent use.
type Uploader struct {
	cfg       chain.Config
	cluster   string
	dir       string
	sources   []Source
	counters  *chain.Counters
	log       *slog.Logger
	currentAt atomic.Pointer[time.Time]
	deletions deletionLog

	files    map[string][]*stored // by stream
	listedAt time.Time
	manifest []byte                   // the last one written since then
	failing  bool                     // the last pass has failed
	warnedAt time.Time                // about a deletion that the store has refused
	unneeded map[chain.File]time.Time // since when the cluster has kept nothing of a file
	purger   purger
}

type stored struct {
	chain.File
	outdated bool // its range is to be uploaded again
}

// NewUploader returns an Uploader for a master that has just become the leader. Sources that know the queues of their
// tasks come first.
func NewUploader(cfg chain.Config, cluster string, counters *chain.Counters, log *slog.Logger, sources ...Source) *Uploader {
	return &Uploader{cfg: cfg, cluster: cluster, dir: Dir(cluster), sources: sources, counters: counters, log: log, unneeded: map[chain.File]time.Time{}}
}

// Age returns for how long passes have been failing or hanging.
func (u *Uploader) Age() time.Duration {
	return time.Since(*cmp.Or(u.currentAt.Load(), new(time.Now())))
}

// Pass uploads what the store lacks, and deletes what it no longer needs. An error in one stream holds up no other.
func (u *Uploader) Pass(ctx context.Context, s State) (failed error) {
	u.currentAt.CompareAndSwap(nil, new(time.Now()))
	defer func() {
		if u.failing = failed != nil; !u.failing {
			u.currentAt.Store(new(time.Now()))
		}
	}()
	if err := u.list(ctx); err != nil {
		return err
	}
	if err := u.SaveDeletions(ctx, s); err != nil {
		return err
	}
	u.markOutdated(s)
	kept := map[string]segment.Spans{}
	for _, source := range u.sources {
		have, keeps := source.Streams()
		maps.Copy(kept, keeps)
		for _, stream := range slices.Sorted(maps.Keys(have)) {
			failed = cmp.Or(failed, u.merge(ctx, stream, have[stream]))
			failed = cmp.Or(failed, u.upload(ctx, source, stream, have[stream], s))
		}
	}
	if failed == nil {
		failed = u.writeManifest(ctx, kept, s)
	}
	if failed == nil {
		failed = u.purge(ctx, s)
	}
	for stream := range u.files {
		if failed == nil {
			u.prune(ctx, stream, kept[stream], s)
		}
	}
	if failed == nil {
		u.pruneDeletions(ctx, s)
	}
	return failed
}

func (u *Uploader) list(ctx context.Context) error {
	if time.Since(u.listedAt) < listEvery && !u.failing {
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
	u.files, u.listedAt, u.manifest = map[string][]*stored{}, time.Now(), nil
	for _, f := range files {
		u.files[f.Timeline] = append(u.files[f.Timeline], &stored{File: f})
	}
	return nil
}

// markOutdated chooses the files that are uploaded again. A restore can use a file only if it knows all deletions since
// the upload.
func (u *Uploader) markOutdated(s State) {
	known := int32(min(u.knownDeletions(s), maxDeletions))
	for stream, files := range u.files {
		if stream == manifestStream {
			continue
		}
		for _, f := range files {
			f.outdated = f.Key != u.cfg.KeyID() || s.Now.Sub(f.Time) >= maxAge || erasedSince(f.File, s.Erased) > known
		}
	}
}

// current returns the positions in the files of a stream that are not outdated.
func (u *Uploader) current(stream string) segment.Spans {
	return u.spansWhere(stream, func(f *stored) bool { return !f.outdated })
}

// spansWhere returns the positions in the selected files of a stream.
func (u *Uploader) spansWhere(stream string, selected func(*stored) bool) (all segment.Spans) {
	for _, f := range u.files[stream] {
		if selected(f) {
			all = append(all, spanOf(f.File))
		}
	}
	return all.Plus()
}

func (u *Uploader) upload(ctx context.Context, source Source, stream string, have segment.Spans, s State) error {
	// No file mixes new positions with those of outdated files, so that a restore can do without the replacement.
	missing := have.Minus(u.current(stream))
	outdated := u.spansWhere(stream, func(f *stored) bool { return f.outdated })
	for _, want := range slices.Concat(missing.Minus(outdated), missing.Intersect(outdated)) {
		for want.From <= want.To {
			blocks, last, err := source.Export(ctx, stream, want, fileBytes)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				next := firstExportable(source, stream, want)
				if next == want.From {
					return err
				}
				want.From = next // a source at its size limit has removed the oldest positions during this pass
				continue
			}
			f, err := u.put(ctx, u.newFile(stream, segment.Span{From: want.From, To: last}, s), blocks)
			if err != nil {
				return err
			}
			if u.counters.Bytes.Add(uint64(f.Size)); !u.failing { // the first pass can take hours
				u.currentAt.Store(new(time.Now()))
			}
			want.From = last + 1
		}
	}
	return nil
}

// firstExportable returns the first position of a span that a source has now, or the position after the span.
func firstExportable(source Source, stream string, span segment.Span) uint64 {
	have, _ := source.Streams()
	if rest := have[stream].Intersect(segment.Spans{span}); len(rest) > 0 {
		return rest[0].From
	}
	return span.To + 1
}

// newFile describes a file whose content is read from the cluster now.
func (u *Uploader) newFile(stream string, span segment.Span, s State) chain.File {
	return chain.File{Cluster: u.dir, Timeline: stream, Kind: chain.History, First: span.From, Last: span.To, Time: s.Now.UTC(), Mark: uint32(s.Erased)}
}

func (u *Uploader) put(ctx context.Context, f chain.File, content []byte) (chain.File, error) {
	f, err := u.cfg.Write(ctx, f, content)
	if err == nil {
		u.files[f.Timeline] = append(u.files[f.Timeline], &stored{File: f})
	}
	return f, err
}
