package chain

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
)

// Store holds files whose names have the form DIRECTORY/FILE. It is safe for concurrent use. Its
// errors wrap ErrUnavailable if the same request may succeed later.
type Store interface {
	// Put stores a file durably. The file is listed only when it is complete.
	Put(ctx context.Context, name string, content *io.SectionReader) error
	// Get reads a file from a byte offset, which may be at or beyond the end. It returns
	// fs.ErrNotExist if the file is missing.
	Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error)
	// List calls found for each file in a directory, or in all directories if dir is empty.
	List(ctx context.Context, dir string, found func(name string, size int64)) error
	// Delete removes a file. It succeeds if the file does not exist.
	Delete(ctx context.Context, name string) error
}

// Repository reads, writes and verifies the files of a store.
type Repository struct {
	Store  Store
	Cipher backup.Cipher // nil disables encryption

	// OutageTimeout is how long a listing or a download waits for an unavailable store, whether its
	// requests fail or hang. It never ends a request that makes progress. With zero, a request is tried
	// once, and may stall for requestTimeout. That suits masters, because they report each failure and
	// then retry the whole operation.
	OutageTimeout time.Duration
	// OnRetry, if not nil, is called with the error before each retry.
	OnRetry func(error)
}

const (
	requestTimeout  = 20 * time.Second
	minTransferRate = 256 << 10 // bytes per second
)

// withTransferTimeout sets a deadline for transferring a file of the given size, so that a hung
// connection is replaced.
func withTransferTimeout(ctx context.Context, size int64) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, requestTimeout+time.Duration(size/minTransferRate)*time.Second)
}

// KeyID returns the value of File.Key for new files.
func (r Repository) KeyID() string {
	if r.Cipher == nil {
		return plaintextKeyID
	}
	return r.Cipher.KeyID()
}

// List returns the files of a cluster, or of all clusters if cluster is empty, ordered by their
// first entries. It ignores files whose names it cannot parse.
func (r Repository) List(ctx context.Context, cluster string) ([]File, error) {
	var sizes map[string]int64
	err := r.retry(ctx, time.Now(), func(stallTimeout time.Duration) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		stallTimer := cancelOnStall(stallTimeout, cancel)
		defer stallTimer.Stop()
		sizes = make(map[string]int64)
		err := r.Store.List(ctx, cluster, func(name string, size int64) {
			sizes[name] = size
			stallTimer.Reset(stallTimeout)
		})
		if err != nil && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	var files []File
	for name, size := range sizes {
		if f, ok := parseName(name); ok && ((cluster == "" && f.Kind != History) || f.Cluster == cluster) {
			f.Size = size
			files = append(files, f)
		}
	}
	slices.SortFunc(files, func(a, b File) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Last, a.Last), cmp.Compare(a.Sum, b.Sum))
	})
	return files, nil
}

func formatSum(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)[:sha256.Size/2]) }

// encode calls write to produce a file's content, and writes it to the destination, encrypted if
// there is a Cipher. It sets the file's Key and Sum.
func (r Repository) encode(f *File, to io.Writer, write func(io.Writer) error) error {
	f.Key = r.KeyID()
	h := sha256.New()
	defer func() { f.Sum = formatSum(h) }()
	if r.Cipher == nil {
		return write(io.MultiWriter(to, h))
	}
	w, err := r.Cipher.Encrypt(io.MultiWriter(to, h), f.associatedData())
	if err != nil {
		return err
	}
	return errors.Join(write(w), w.Close())
}

// Write stores a file from memory, and returns its complete description.
func (r Repository) Write(ctx context.Context, f File, content []byte) (File, error) {
	var stored bytes.Buffer
	err := r.encode(&f, &stored, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
	f.Size = int64(stored.Len())
	if err != nil {
		return f, err
	}
	return f, r.uploadAndVerify(ctx, f, bytes.NewReader(stored.Bytes()))
}

// uploadAndVerify uploads a file and reads it back. It deletes the file if the checksum does not
// match.
func (r Repository) uploadAndVerify(ctx context.Context, f File, content io.ReaderAt) error {
	upload, cancel := withTransferTimeout(ctx, f.Size)
	defer cancel()
	if err := r.Store.Put(upload, f.Name(), io.NewSectionReader(content, 0, f.Size)); err != nil {
		return fmt.Errorf("upload %s: %w", f.Name(), err)
	}
	err := r.Check(ctx, f)
	if errors.Is(err, backup.ErrDamaged) {
		return errors.Join(err, r.Remove(ctx, f))
	}
	return err
}

// Probe tests access to the store by listing, writing, reading and deleting a file that restores
// ignore.
func (r Repository) Probe(ctx context.Context) error {
	dir := "probe_" + rand.Text()
	ctx, cancel := withTransferTimeout(ctx, 0)
	defer cancel()
	// In a local store, also remove the probe's subdirectory. It belongs to this user, and would
	// keep other users from listing the store.
	if d, ok := r.Store.(Dir); ok {
		defer os.RemoveAll(d.path(dir))
	}
	if _, err := r.List(ctx, dir); err != nil {
		return err
	}
	f, err := r.Write(ctx, File{Cluster: dir, Timeline: dir, Kind: History, Time: time.Now()}, []byte(dir))
	if err != nil {
		return err
	}
	return r.Remove(ctx, f)
}

// Remove deletes a file.
func (r Repository) Remove(ctx context.Context, f File) error {
	ctx, cancel := withTransferTimeout(ctx, 0)
	defer cancel()
	if err := r.Store.Delete(ctx, f.Name()); err != nil {
		return fmt.Errorf("delete %s: %w", f.Name(), err)
	}
	return nil
}

// Check verifies a file's checksum, which needs no key. It returns backup.ErrDamaged or the store's
// error.
func (r Repository) Check(ctx context.Context, f File) error {
	return r.download(ctx, f, func(io.Reader) error { return nil })
}

// CheckKey returns an error unless the repository has the key of a file.
func (r Repository) CheckKey(f File) error {
	switch {
	case r.Cipher == nil && f.Key != plaintextKeyID:
		return fmt.Errorf("the backup is encrypted with key %s, but no key file was given", f.Key)
	case r.Cipher != nil && f.Key == plaintextKeyID: // anyone who can write to the store could have forged it
		return errors.New("the backup is not encrypted, but a key file was given")
	case r.Cipher != nil:
		return r.Cipher.CheckKey(f.Key)
	}
	return nil
}

// Read copies the decrypted content of a file to w. The content is valid only if Read returns nil.
// Read returns backup.ErrDamaged if the stored bytes are corrupt.
func (r Repository) Read(ctx context.Context, f File, w io.Writer) error {
	if err := r.CheckKey(f); err != nil {
		return err
	}
	return r.download(ctx, f, func(content io.Reader) (err error) {
		if r.Cipher != nil {
			if content, err = r.Cipher.Decrypt(f.Key, content, f.associatedData()); err != nil {
				return err
			}
		}
		_, err = io.Copy(w, content)
		return err
	})
}
