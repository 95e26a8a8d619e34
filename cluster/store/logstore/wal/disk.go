package wal

import (
	"os"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Disk watches what an open log does to its files, so that a simulator can lose what
// was not synced. Its methods may take their time, and fail what they are asked about.
type Disk interface {
	// Writing is called before b is written.
	Writing(f *os.File, b []byte, at int64) error
	// Syncing is called before what was written is made durable.
	Syncing(f *os.File) error
	// SyncingNames is called before the names of a directory's files are made durable.
	SyncingNames(dir string) error
}

// SetDisk has d watch the log from now on. Call it before any write.
func (l *Log) SetDisk(d Disk) { l.disk = d }

// writeBuffer writes the frame in buf, and zeros to the end of its last page: for a part of a page that it does not
// have in memory, the kernel would first read the rest.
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
	if mutant.On("M2") { // S18
		return nil
	}
	if l.disk != nil {
		if err := l.disk.Syncing(f); err != nil {
			return err
		}
	}
	return datasync(f)
}

// syncDir makes the names of the log's files durable.
func (l *Log) syncDir() error {
	if mutant.On("M4") { // S18
		return nil
	}
	if l.disk != nil {
		if err := l.disk.SyncingNames(l.dir); err != nil {
			return err
		}
	}
	return datadir.SyncDir(l.dir)
}
