package spill

import (
	"log/slog"
	"os"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Scratch is a Store for a table that is only read and then discarded. Close gives its disk space back
// without waiting for the garbage collector.
type Scratch struct {
	Store
	files []*datadir.Spool
}

// NewScratch returns a Scratch whose files come from spool.
func NewScratch(spool func() (*datadir.Spool, error)) *Scratch {
	s := &Scratch{Store: Store{Log: slog.New(slog.DiscardHandler)}}
	s.Spool = func() (*datadir.Spool, error) {
		f, err := spool()
		if err == nil {
			s.files = append(s.files, f)
		}
		return f, err
	}
	return s
}

// NewTemp returns a Scratch with temporary files: in $TMPDIR if that is set, else preferably in /var/tmp,
// since /tmp is often in memory. Where no file can be made, payloads stay in memory.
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

// Close removes the files. The table must not be used afterwards.
func (s *Scratch) Close() {
	for _, f := range s.files {
		_ = f.Close() // the Store may have closed it
	}
	s.files = nil
}
