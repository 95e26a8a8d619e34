package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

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
)

// deletionLog tracks an Uploader's files of deletionStream.
type deletionLog struct {
	// mu is held during calls to the store, so that an older listing cannot overwrite the record of
	// a concurrent upload.
	mu     sync.Mutex
	listed bool
	files  []chain.File // sorted by First; they may overlap
	spool  *DeletionSpool
}

// oldestDeletionNumber returns the sequence number of the oldest deletion in s.Erasures. Deletions
// are numbered from 1.
func (s State) oldestDeletionNumber() uint64 { return s.Erased + 1 - uint64(len(s.Erasures)) }

// SaveDeletions uploads the deletions that the replicated state has dropped from its list of the
// latest ones, or soon will. Call it concurrently with Pass, because a pass can take hours.
func (u *Uploader) SaveDeletions(ctx context.Context, s State) error {
	l := &u.deletions
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.listed {
		return nil
	}
	uploaded, err := l.spool.upload(ctx, u.cfg.Repository, u.dir, u.savedDeletions(), s)
	u.addDeletionFiles(uploaded...)
	if err != nil {
		return err
	}
	f, isWritten, err := writeLatestDeletions(ctx, u.cfg.Repository, u.dir, u.savedDeletions().Last(), s)
	if isWritten {
		u.addDeletionFiles(f)
	}
	return err
}

// addDeletionFiles records uploaded files. The caller must hold deletions.mu.
func (u *Uploader) addDeletionFiles(files ...chain.File) {
	for _, f := range files {
		u.counters.Bytes.Add(uint64(f.Size))
		u.deletions.files, _ = splitDeletionFiles(append(u.deletions.files, f))
	}
}

// writeLatestDeletions stores the deletions in s.Erasures whose numbers are above after, if there are enough for
// a file.
func writeLatestDeletions(ctx context.Context, r chain.Repository, dir string, after uint64, s State) (_ chain.File, isWritten bool, _ error) {
	first := max(after+1, s.oldestDeletionNumber())
	if first+deletionsPerFile > s.Erased+1 {
		return chain.File{}, false, nil
	}
	var content bytes.Buffer
	for _, e := range s.Erasures[first-s.oldestDeletionNumber():] {
		if _, err := protodelim.MarshalTo(&content, e); err != nil {
			return chain.File{}, false, err
		}
	}
	f, err := r.Write(ctx, newFile(dir, deletionStream, segment.Span{From: first, To: s.Erased}, s), content.Bytes())
	return f, err == nil, err
}

// savedDeletions returns the sequence numbers of the deletions that are stored with the current
// encryption key. The caller must hold deletions.mu.
func (u *Uploader) savedDeletions() segment.Spans {
	return spansWithKey(u.deletions.files, u.cfg.KeyID())
}

// spansWithKey returns the positions in the files that have an encryption key.
func spansWithKey(files []chain.File, keyID string) (spans segment.Spans) {
	for _, f := range files {
		if f.Key == keyID {
			spans = append(spans, fileSpan(f))
		}
	}
	return spans.Plus()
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
