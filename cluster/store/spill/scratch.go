package spill

import (
	"log/slog"
	"os"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Scratch holds the spilled data of a temporary copy of the state. A plain Store deletes its files
// only after Go has garbage collected the readers of their data. Scratch adds a Close method that
// deletes them at once.
type Scratch struct {
	Store
	files []*datadir.Spool
}

// NewScratch returns a Scratch whose files come from spool.
func NewScratch(spool func() (*datadir.Spool, error)) *Scratch {
	s := &Scratch{Log: slog.New(slog.DiscardHandler)}
	s.Spool = func() (*datadir.Spool, error) {
		f, err := spool()
		if err == nil {
			s.files = append(s.files, f)
		}
		return f, err
	}
	return s
}

// NewTemp returns a Scratch that uses temporary files. They are in $TMPDIR if that is set, and
// otherwise preferably in /var/tmp, because /tmp is often in memory. If no file can be created,
// payloads stay in memory.
func NewTemp() *Scratch {
	return NewScratch(func() (*datadir.Spool, error) {
		const pattern = "taskraft-" + datadir.SpoolPrefix + "*.tmp"
		if os.Getenv("TMPDIR") == "" {
			if f, err := os.CreateTemp("/var/tmp", pattern); err == nil {
				return &datadir.Spool{File: f}, nil
			}
		}
		f, err := os.CreateTemp("", pattern)
		return &datadir.Spool{File: f}, err
	})
}

// Close removes the files. The state must not be used afterwards.
func (s *Scratch) Close() {
	for _, f := range s.files {
		_ = f.Close() // the Store may have closed it
	}
	s.files = nil
}
