package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// Spool is a temporary file for data that is too large for memory, and that only this process
// needs. Close removes it. It stays linked until then, because not every file system can write to
// an unlinked file.
type Spool struct {
	*os.File
	writeBehind WriteBehind
}

// SpoolPrefix starts the name of every spool. Open removes such files.
const SpoolPrefix = "spool-"

// Spool creates an empty temporary file in the data directory.
func (d *Dir) Spool() (*Spool, error) {
	f, err := os.CreateTemp(d.Path(), SpoolPrefix+"*.tmp")
	if err != nil {
		return nil, err
	}
	return &Spool{File: f}, nil
}

// LinkSpool creates a hard link to a file on the same file system, and returns the link as a
// read-only spool.
func (d *Dir) LinkSpool(path string) (*Spool, error) {
	name := filepath.Join(d.Path(), SpoolPrefix+NewID()+".tmp")
	if err := os.Link(path, name); err != nil {
		return nil, err
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, errors.Join(err, os.Remove(name))
	}
	return &Spool{File: f}, nil
}

// WriteAt writes to the file and starts background writeback. It is meant for files that grow at
// their end and will probably be synced. It is not safe for concurrent use.
func (s *Spool) WriteAt(b []byte, offset int64) (int, error) {
	n, err := s.File.WriteAt(b, offset)
	s.writeBehind.NotifySize(s.File, offset+int64(n))
	return n, err
}

// Sync makes the written data durable, without delaying the log's fsyncs.
func (s *Spool) Sync() error {
	if err := FlushGradually(s.File); err != nil {
		return err
	}
	return s.File.Sync()
}

// Close closes and removes the file. For a spool from LinkSpool, it removes only the new link.
func (s *Spool) Close() error { return errors.Join(s.File.Close(), os.Remove(s.Name())) }

// removeStaleSpools removes the spools that killed processes have left.
func (d *Dir) removeStaleSpools() error {
	list, err := os.ReadDir(d.Path())
	for _, e := range list {
		if strings.HasPrefix(e.Name(), SpoolPrefix) && e.Type().IsRegular() {
			err = errors.Join(err, os.Remove(filepath.Join(d.Path(), e.Name())))
		}
	}
	return err
}
