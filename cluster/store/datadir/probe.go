package datadir

import (
	"errors"
	"os"
	"slices"
	"time"
)

// probeWrites is how many writes Probe times. That is enough for a median, and still quick on a
// slow disk.
const probeWrites = 33

// Probe returns the type of dir's file system (ext4, xfs, tmpfs, nfs, …, or its magic number), and
// the median latency of a 4 KiB write followed by fdatasync. The directory must exist and be
// writable. Probe leaves no file in it.
func Probe(dir string) (fs string, fsyncP50 time.Duration, err error) {
	fs, err = fsType(dir)
	if err != nil {
		return "", 0, diskError(dir, "find file system type: %w", err)
	}
	f, err := os.CreateTemp(dir, ".probe-*")
	if err != nil {
		return fs, 0, diskError(dir, "create probe file: %w%s", err, errnoAdvice(err))
	}
	fsyncP50, err = measureSyncLatency(f)
	if err := errors.Join(err, f.Close(), os.Remove(f.Name())); err != nil {
		return fs, 0, diskError(dir, "probe fsync: %w%s", err, errnoAdvice(err))
	}
	return fs, fsyncP50, nil
}

// measureSyncLatency returns the median latency of a synced write. It overwrites the same page
// repeatedly, as bbolt does with its meta pages, because growing the file would also measure the
// file system's journal.
func measureSyncLatency(f *os.File) (time.Duration, error) {
	page := make([]byte, 4096)
	if _, err := f.WriteAt(page, 0); err != nil {
		return 0, err
	}
	if err := f.Sync(); err != nil {
		return 0, err
	}
	latencies := make([]time.Duration, probeWrites)
	for i := range latencies {
		page[0] = byte(i)
		start := time.Now()
		if _, err := f.WriteAt(page, 0); err != nil {
			return 0, err
		}
		if err := fdatasync(f); err != nil {
			return 0, err
		}
		latencies[i] = time.Since(start)
	}
	slices.Sort(latencies)
	return latencies[probeWrites/2], nil
}

// IsVolatileFS reports whether the named file system loses its data at power-off, so that fsync
// guarantees nothing.
func IsVolatileFS(fs string) bool { return fs == "tmpfs" || fs == "ramfs" }

// IsNetworkFS reports whether the named file system is on another machine, where locks and fsync
// are unreliable.
func IsNetworkFS(fs string) bool { return fs == "nfs" || fs == "cifs" || fs == "smb2" || fs == "9p" }
