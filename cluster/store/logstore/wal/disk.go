package wal

import (
	"os"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Disk observes an open log's file operations, so that a simulator can drop unsynced writes. Its
// methods may delay an operation, or fail it by returning an error.
type Disk interface {
	// Writing is called before b is written.
	Writing(f *os.File, b []byte, at int64) error
	// Syncing is called before a file is synced.
	Syncing(f *os.File) error
	// SyncingNames is called before a directory is synced.
	SyncingNames(dir string) error
}

// SetDisk makes d observe the log's file operations. Call it before any write.
func (l *Log) SetDisk(d Disk) { l.disk = d }

// writeBuffer writes the frame in l.buf, padded with zeros to a page boundary. For a partial page
// that is not cached, the kernel would first read the rest from disk.
func (l *Log) writeBuffer(s *segment, offset int64) error {
	if l.disk != nil {
		if err := l.disk.Writing(s.file, l.buf, offset); err != nil {
			return err
		}
	}
	n := int64(len(l.buf))
	end := min((offset+n+pageBytes-1)/pageBytes*pageBytes, s.size)
	l.buf = append(l.buf, zeros[:end-offset-n]...)
	_, err := s.file.WriteAt(l.buf, offset)
	l.buf = l.buf[:n]
	return err
}

// pageBytes is the size of a page, and of a block of most file systems.
const pageBytes = 4 << 10

func (l *Log) sync(f *os.File) error {
	if mutant.On("M2") { // simulates acknowledging writes without syncing them (S18)
		return nil
	}
	if l.disk != nil {
		if err := l.disk.Syncing(f); err != nil {
			return err
		}
	}
	return datasync(f)
}

// syncDir syncs the log's directory, which makes the names of its files durable.
func (l *Log) syncDir() error {
	if mutant.On("M4") { // simulates not syncing the names of the log's files (S18)
		return nil
	}
	if l.disk != nil {
		if err := l.disk.SyncingNames(l.dir); err != nil {
			return err
		}
	}
	return datadir.SyncDir(l.dir)
}
