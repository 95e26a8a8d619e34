package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// Spool is a file for what is too large for memory and needed by this process alone.
// Closing it removes it. It keeps its name until then, since not every file system lets
// a file without one be written.
type Spool struct {
	*os.File
	writeBehind WriteBehind
}

// SpoolPrefix is what a spool's name begins with. Such files are removed when the directory is opened.
const SpoolPrefix = "spool-"

// Spool returns an empty one.
func (d *Dir) Spool() (*Spool, error) {
	f, err := os.CreateTemp(d.Path(), SpoolPrefix+"*.tmp")
	if err != nil {
		return nil, err
	}
	return &Spool{File: f}, nil
}

// LinkSpool gives a file of this file system one more name and returns it under that, to be read.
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

// WriteAt is for files that grow at their end and are likely to be synced: they go to the disk meanwhile.
// Calls must not overlap.
func (s *Spool) WriteAt(b []byte, offset int64) (int, error) {
	n, err := s.File.WriteAt(b, offset)
	s.writeBehind.NotifySize(s.File, offset+int64(n))
	return n, err
}

// Sync makes what was written durable, without holding up the log.
func (s *Spool) Sync() error {
	if err := FlushGradually(s.File); err != nil {
		return err
	}
	return s.File.Sync()
}

// Close removes the file, or the name that it was shared under.
func (s *Spool) Close() error { return errors.Join(s.File.Close(), os.Remove(s.Name())) }

// removeStaleSpools removes the spools of processes that were killed.
func (d *Dir) removeStaleSpools() error {
	list, err := os.ReadDir(d.Path())
	for _, e := range list {
		if strings.HasPrefix(e.Name(), SpoolPrefix) && e.Type().IsRegular() {
			err = errors.Join(err, os.Remove(filepath.Join(d.Path(), e.Name())))
		}
	}
	return err
}
