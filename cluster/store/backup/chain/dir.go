package chain

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Dir is a Store in a local directory. It does not create the directory, because a missing
// directory most likely means that a volume is not mounted.
type Dir string

// abandonedFileAge is the age at which an incomplete file is assumed to be left over from a crash.
const abandonedFileAge = 24 * time.Hour

// partialDir is the subdirectory of each directory that holds the files being written.
const partialDir = ".partial"

func (d Dir) path(name string) string { return filepath.Join(string(d), filepath.FromSlash(name)) }

// Put implements Store.
func (d Dir) Put(_ context.Context, name string, content *io.SectionReader) error {
	dir := filepath.Dir(d.path(name))
	partial := filepath.Join(dir, partialDir)
	root, err := os.Stat(string(d))
	if err != nil {
		return err
	}
	mode := 0o700 | root.Mode()&fs.ModeSetgid
	for _, class := range []fs.FileMode{0o070, 0o007} { // users who may write to the store get access, regardless of the umask
		if root.Mode()&class == class {
			mode |= class
		}
	}
	for _, path := range []string{dir, partial} {
		err := os.Mkdir(path, 0o700)
		if err == nil {
			err = datadir.SyncDir(filepath.Dir(path))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		sharePermissions(path, mode, root)
	}
	removeAbandoned(partial)
	f, err := os.CreateTemp(partial, "")
	if err != nil {
		return err
	}
	sharePermissions(f.Name(), mode&0o666, root)
	_, err = io.Copy(f, content)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), d.path(name))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return datadir.SyncDir(dir)
}

// CheckWritable tries to create a file in each place under dir where Put would. It skips
// directories that do not exist yet.
func (d Dir) CheckWritable(dir string) error {
	for _, path := range []string{d.path(dir), filepath.Join(d.path(dir), partialDir)} {
		f, err := os.CreateTemp(path, "probe_")
		if err == nil {
			err = errors.Join(f.Close(), os.Remove(f.Name()))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// removeAbandoned deletes old incomplete files from dir. It ignores errors, because the next Put
// tries again.
func removeAbandoned(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > abandonedFileAge {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// Get implements Store.
func (d Dir) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// List implements Store.
func (d Dir) List(_ context.Context, dir string, found func(name string, size int64)) error {
	dirs, err := os.ReadDir(string(d))
	if err != nil {
		return err
	}
	for _, sub := range dirs {
		if !sub.IsDir() || sub.Name() == "lost+found" || (dir != "" && sub.Name() != dir) {
			continue
		}
		entries, err := os.ReadDir(d.path(sub.Name()))
		if err != nil {
			return err
		}
		for _, e := range entries {
			info, err := e.Info()
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			if err == nil && !info.IsDir() {
				found(sub.Name()+"/"+e.Name(), info.Size())
			}
		}
	}
	return nil
}

// Delete implements Store.
func (d Dir) Delete(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
