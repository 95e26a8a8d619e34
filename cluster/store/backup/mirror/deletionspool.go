package mirror

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// DeletionSpool keeps deletions on a master's disk until the backup store has them, in the files of
// deletionStream. Every master has one, and uploads what the store lacks even as a follower. The deletions
// of an outage of the store therefore survive if any one master has seen them. It is safe for
// concurrent use.
type DeletionSpool struct {
	local chain.Repository
	dir   string

	mu       sync.Mutex // never held during a call to the backup store
	isLoaded bool
	files    []chain.File // in ascending order
	last     uint64       // the number of the newest deletion that has been written
}

// NewDeletionSpool returns a spool in the directory path, which it creates when it first writes.
func NewDeletionSpool(path string) *DeletionSpool {
	return &DeletionSpool{local: chain.Repository{Store: chain.Dir(filepath.Dir(path))}, dir: filepath.Base(path)}
}

// Record writes the new deletions in s.Erasures, if there are enough for a file. It never waits for the
// backup store. The replicated state retains only the latest deletions, so the caller must call Record
// often enough not to miss any.
func (p *DeletionSpool) Record(ctx context.Context, s State) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.load(ctx); err != nil {
		return err
	}
	f, isWritten, err := writeLatestDeletions(ctx, p.local, p.dir, p.last, s)
	if isWritten {
		p.files = append(p.files, f)
		p.last = f.Last
	}
	return err
}

// load lists the files of earlier processes, once. The caller must hold mu.
func (p *DeletionSpool) load(ctx context.Context) (err error) {
	if p.isLoaded {
		return nil
	}
	p.files, err = p.local.List(ctx, p.dir)
	p.last = spansWithKey(p.files, p.local.KeyID()).Last()
	p.isLoaded = err == nil
	return err
}

func (p *DeletionSpool) list(ctx context.Context) ([]chain.File, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.load(ctx)
	return slices.Clone(p.files), err
}

// Drain is a follower's counterpart of Uploader.SaveDeletions. It lists the backup store only if the spool
// has deletions that the replicated state has dropped.
func (p *DeletionSpool) Drain(ctx context.Context, r chain.Repository, cluster string, s State) error {
	spooled, err := p.list(ctx)
	if err != nil || len(spooled) == 0 || spooled[0].First >= s.oldestDeletionNumber() {
		return err
	}
	stored, err := r.List(ctx, Dir(cluster))
	if err != nil {
		return err
	}
	stored, _ = splitDeletionFiles(stored)
	_, err = p.upload(ctx, r, Dir(cluster), spansWithKey(stored, r.KeyID()), s)
	return err
}

// upload copies to the backup store the files that it lacks, given the deletions that it has saved, and removes
// the others. It leaves the files whose deletions the state still has, because the leader uploads those from
// there. It returns the uploaded files, also with an error.
func (p *DeletionSpool) upload(ctx context.Context, r chain.Repository, dir string, saved segment.Spans, s State) (uploaded []chain.File, _ error) {
	spooled, err := p.list(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range spooled {
		if !covers(saved, f) {
			if f.First >= s.oldestDeletionNumber() {
				break
			}
			stored, isCopied, err := p.copyFile(ctx, f, r, newFile(dir, deletionStream, fileSpan(f), s))
			if err != nil {
				return uploaded, err
			}
			if isCopied {
				uploaded = append(uploaded, stored)
			}
		}
		if err := p.remove(ctx, f); err != nil {
			return uploaded, err
		}
	}
	return uploaded, nil
}

// copyFile stores the spooled file from in r, as to. It skips a file that is damaged or gone: another master
// may have its deletions, and otherwise the leader uploads the history again.
func (p *DeletionSpool) copyFile(ctx context.Context, from chain.File, r chain.Repository, to chain.File) (_ chain.File, isCopied bool, _ error) {
	var content bytes.Buffer
	err := p.local.Read(ctx, from, &content)
	if errors.Is(err, backup.ErrDamaged) || errors.Is(err, fs.ErrNotExist) {
		return to, false, nil
	}
	if err == nil {
		to, err = r.Write(ctx, to, content.Bytes())
	}
	return to, err == nil, err
}

func (p *DeletionSpool) remove(ctx context.Context, f chain.File) error {
	if err := p.local.Remove(ctx, f); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files = slices.DeleteFunc(p.files, func(other chain.File) bool { return other.Name() == f.Name() })
	return nil
}
