package snapshotcmd

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// commitTempFile syncs and closes a temporary file, and gives it its final name without replacing another
// file. On a file system without hard links, the check for an existing file is not atomic.
func commitTempFile(f *os.File, name string, link func(from, to string) error) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	linkErr := link(f.Name(), name)
	if _, err := os.Lstat(name); linkErr == nil || !errors.Is(err, fs.ErrNotExist) {
		return linkErr
	}
	return os.Rename(f.Name(), name)
}

// masterHeadroomBytes is the free space above a master's low-disk watermark that a backup on the
// same disk must leave.
const masterHeadroomBytes = 256 << 20

// guardDiskSpace returns a writer to f that fails before the disk of a master's data directory
// becomes low. It returns f itself if dataDir is empty, or if f is on another file system.
func guardDiskSpace(f *os.File, dataDir string) (io.Writer, error) {
	if dataDir == "" {
		return f, nil
	}
	masterDisk, err := datadir.Measure(dataDir)
	if err != nil {
		return nil, err
	}
	fileDisk, err := datadir.Measure(f.Name())
	if err != nil || fileDisk.Total != masterDisk.Total { // compare sizes instead of device numbers, which differ between subvolumes of one file system
		return f, err
	}
	return spaceGuardWriter{f, func() (datadir.Space, error) { return datadir.Measure(dataDir) }}, nil
}

// spaceGuardWriter measures the free space before each write. It fails if the write would bring the
// disk within masterHeadroomBytes of the point at which the master considers it low on space.
type spaceGuardWriter struct {
	to      io.Writer
	measure func() (datadir.Space, error)
}

func (w spaceGuardWriter) Write(b []byte) (int, error) {
	space, err := w.measure()
	if err != nil {
		return 0, err
	}
	if space.AboveWatermark()-int64(len(b)) < masterHeadroomBytes {
		return 0, exit.With(exit.Data, "delete old backups, or save to another disk",
			"the backup would bring the master within %d MiB of a low disk (%d MiB are free)", masterHeadroomBytes>>20, space.Free>>20)
	}
	return w.to.Write(b)
}
