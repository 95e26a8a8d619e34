package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	// deletionStream is the stream that holds the cluster's deletions, by number, as
	// length-delimited fsmpb.Erasure messages. The replicated state retains only the latest
	// deletions, but restoring a history file requires all deletions since its upload.
	deletionStream = "deletions"
	// deletionsPerFile is how many unsaved deletions trigger an upload. It is far below the number
	// that the replicated state retains, so they are normally saved long before the state drops
	// them.
	deletionsPerFile = fsm.KeepErasures / 8
	// maxUnsavedDeletions limits the erasures that wait in memory while the store is slow or down.
	// That many take about 100 MiB.
	maxUnsavedDeletions = 1 << 20
)

// deletionLog tracks an Uploader's files of deletionStream, and the erasures that are not saved
// yet.
type deletionLog struct {
	// mu is held during calls to the store, so that an older listing cannot overwrite the record of
	// a concurrent upload.
	mu     sync.Mutex
	listed bool
	files  []chain.File // in ascending order

	*DeletionBuffer
}

// DeletionBuffer holds the deletions that may not be saved yet. Every master has one, so that a new
// leader can save the deletions of an outage of the store. The zero value is ready to use.
type DeletionBuffer struct {
	lastSaved atomic.Uint64
	recentMu  sync.Mutex
	// buffered holds the deletions that the replicated state retains, and the earlier ones that are
	// not saved yet.
	buffered State
}

// oldestDeletionNumber returns the sequence number of the oldest deletion in s.Erasures. Deletions
// are numbered from 1.
func (s State) oldestDeletionNumber() uint64 { return s.Erased + 1 - uint64(len(s.Erasures)) }

// Record buffers the deletions in s.Erasures until they are saved. It never waits for the
// store. The replicated state retains only the latest deletions, so the caller must call it often
// enough not to miss any.
func (l *DeletionBuffer) Record(s State) { l.record(s) }

// Trim lets a follower's buffer drop the deletions that the leader has saved. It lists the store only
// if the buffer has grown.
func (l *DeletionBuffer) Trim(ctx context.Context, r chain.Repository, cluster string) error {
	l.recentMu.Lock()
	hasGrown := len(l.buffered.Erasures) > fsm.KeepErasures+deletionsPerFile
	l.recentMu.Unlock()
	if !hasGrown {
		return nil
	}
	files, err := r.List(ctx, Dir(cluster))
	files, _ = splitDeletionFiles(files)
	if len(files) > 0 {
		l.lastSaved.Store(files[len(files)-1].Last)
	}
	return err
}

// record adds the deletions in s.Erasures to the buffer. It returns a copy of s whose Erasures are
// all buffered deletions.
func (l *DeletionBuffer) record(s State) State {
	l.recentMu.Lock()
	defer l.recentMu.Unlock()
	recent := &l.buffered
	forgetsUnsaved := l.lastSaved.Load()+1 < s.oldestDeletionNumber()
	continues := s.oldestDeletionNumber() <= recent.Erased+1
	switch {
	case s.Erased < recent.Erased:
	case forgetsUnsaved && continues && len(recent.Erasures) < maxUnsavedDeletions:
		recent.Erasures = append(recent.Erasures, s.Erasures[recent.Erased+1-s.oldestDeletionNumber():]...)
		recent.Erased = s.Erased
	default:
		// Clip the slice, so that appending to it does not write into the array that the state
		// machine also appends to.
		recent.Erasures = slices.Clip(s.Erasures)
		recent.Erased = s.Erased
	}
	s.Erased, s.Erasures = recent.Erased, recent.Erasures
	return s
}

// SaveDeletions uploads the deletions that the replicated state has dropped from its list of the
// latest ones, or soon will. Call it concurrently with Pass, because a pass can take hours.
func (u *Uploader) SaveDeletions(ctx context.Context, s State) error {
	l := &u.deletions
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastSaved.Store(u.savedDeletions().Last())
	s = l.record(s)
	first := max(l.lastSaved.Load()+1, s.oldestDeletionNumber())
	if !l.listed || first+deletionsPerFile > s.Erased+1 {
		return nil
	}
	var content bytes.Buffer
	for _, e := range s.Erasures[first-s.oldestDeletionNumber():] {
		if _, err := protodelim.MarshalTo(&content, e); err != nil {
			return err
		}
	}
	f, err := u.cfg.Write(ctx, u.newFile(deletionStream, segment.Span{From: first, To: s.Erased}, s), content.Bytes())
	if err != nil {
		return err
	}
	l.files = append(l.files, f)
	l.lastSaved.Store(f.Last)
	u.counters.Bytes.Add(uint64(f.Size))
	return nil
}

// savedDeletions returns the sequence numbers of the deletions that are stored with the current
// encryption key. The caller must hold deletions.mu.
func (u *Uploader) savedDeletions() (saved segment.Spans) {
	for _, f := range u.deletions.files {
		if f.Key == u.cfg.KeyID() {
			saved = append(saved, fileSpan(f))
		}
	}
	return saved.Plus()
}

// countKnownDeletions returns how many of the latest deletions are available without a gap, from
// the replicated state or the backup store.
func (u *Uploader) countKnownDeletions(s State) uint64 {
	u.deletions.mu.Lock()
	defer u.deletions.mu.Unlock()
	return s.Erased + 1 - oldestKnownDeletion(u.savedDeletions(), s)
}

// oldestKnownDeletion returns the lowest sequence number from which every deletion is known, either
// because it is in saved or because it is in s.Erasures.
func oldestKnownDeletion(saved segment.Spans, s State) uint64 {
	for _, span := range saved {
		if span.From < s.oldestDeletionNumber() && s.oldestDeletionNumber() <= span.To {
			return span.From
		}
	}
	return s.oldestDeletionNumber()
}

// pruneDeletions removes the files of deletionStream that are no longer needed. That is the case if
// all of a file's deletions have left the replicated state, and happened before every history file
// was uploaded. It is also the case if the file's encryption key is no longer in use.
func (u *Uploader) pruneDeletions(ctx context.Context, s State) {
	needed := s.oldestDeletionNumber()
	keysInUse := map[string]bool{u.cfg.KeyID(): true}
	for _, files := range u.files {
		for _, f := range files {
			needed = min(needed, firstDeletionAfter(f.File, s.Erased))
			keysInUse[f.Key] = true
		}
	}
	l := &u.deletions
	l.mu.Lock()
	defer l.mu.Unlock()
	var removeErr error
	l.files = slices.DeleteFunc(l.files, func(f chain.File) bool {
		if removeErr != nil || (f.Last >= needed && keysInUse[f.Key]) {
			return false
		}
		removeErr = u.cfg.Remove(ctx, f)
		return removeErr == nil
	})
	if removeErr != nil {
		u.warnDeleteFailed(ctx, removeErr)
	}
}

// forEachKnownDeletion visits the deletions that only the backup store has, and then those in
// s.Erasures. If a file of deletions is corrupt, it removes the file and returns an error. The next
// pass then finds a gap in the deletions, and replaces the history files that depend on them.
func (u *Uploader) forEachKnownDeletion(ctx context.Context, s State, visit func(*fsmpb.Erasure)) error {
	u.deletions.mu.Lock()
	files := slices.Clone(u.deletions.files)
	u.deletions.mu.Unlock()
	var last uint64
	for _, f := range files {
		if f.First >= s.oldestDeletionNumber() || u.cfg.CheckKey(f) != nil {
			continue
		}
		list, err := readDeletions(ctx, u.cfg.Repository, f)
		if errors.Is(err, backup.ErrDamaged) {
			return errors.Join(err, u.cfg.Remove(ctx, f))
		}
		if err != nil {
			return err
		}
		for n := max(last+1, f.First); n <= f.Last && n < s.oldestDeletionNumber(); n++ {
			visit(list[n-f.First])
			last = n
		}
	}
	for _, e := range s.Erasures {
		visit(e)
	}
	return nil
}

// readDeletions returns the erasures in a file, one for each position from First to Last.
func readDeletions(ctx context.Context, r chain.Repository, f chain.File) (list []*fsmpb.Erasure, _ error) {
	var content bytes.Buffer
	if err := r.Read(ctx, f, &content); err != nil {
		return nil, err
	}
	for n := f.First; n <= f.Last; n++ {
		e := new(fsmpb.Erasure)
		if err := protodelim.UnmarshalFrom(&content, e); err != nil {
			return nil, fmt.Errorf("%w: read %s: %w", backup.ErrDamaged, f.Name(), err)
		}
		list = append(list, e)
	}
	return list, nil
}

// splitDeletionFiles separates the files of deletionStream from the others.
func splitDeletionFiles(files []chain.File) (deletionFiles, others []chain.File) {
	for _, f := range files {
		if f.Timeline == deletionStream {
			deletionFiles = append(deletionFiles, f)
		} else {
			others = append(others, f)
		}
	}
	slices.SortFunc(deletionFiles, func(a, b chain.File) int { return cmp.Compare(a.First, b.First) })
	return deletionFiles, others
}
