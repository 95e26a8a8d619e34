package datadir

import (
	"io/fs"
	"math"
	"os"
	"slices"
)

// The limits of free space, in bytes.
const (
	// Reserve is left for the log and for the snapshot that frees space: under it no tasks are spilled.
	Reserve = 32 << 20
	// StartMinimum: under it a master does not start. It is the reserve and the log's spare segment, which a
	// master gives back when it stops. So a master that has kept its reserve can start again.
	StartMinimum = 64 << 20
	// Watermark: under it, or under 5 % of the file system up to maxWatermark, new submits are refused.
	Watermark = 512 << 20

	watermarkPercent = 5
	// maxWatermark leaves room for the log and a snapshot. A master needs no more because it shares a
	// large disk with other data.
	maxWatermark = 4 << 30
	// inodeWatermark: under it no file can be counted on (snapshots make four).
	inodeWatermark = 64
)

// Space is how full a file system is, as an unprivileged user sees it.
type Space struct {
	Free, Total uint64 // bytes
	FreeInodes  uint64
	TotalInodes uint64 // 0: the file system does not count them
}

// IsLow reports whether new work should be refused (DISK_LOW).
func (s Space) IsLow() bool {
	return s.AboveWatermark() < 0 || s.TotalInodes > 0 && s.FreeInodes < inodeWatermark
}

// IsExhausted reports whether even the large values of running attempts have to wait.
func (s Space) IsExhausted() bool {
	return s.Free < Watermark/2 || (s.TotalInodes > 0 && s.FreeInodes < inodeWatermark)
}

// AboveWatermark returns how many bytes can be written until the space is low. It is negative below that point.
func (s Space) AboveWatermark() int64 {
	return int64(min(s.Free, math.MaxInt64)) - int64(max(Watermark, min(s.Total/100*watermarkPercent, maxWatermark)))
}

// AboveReserve returns how many bytes can be written until only the Reserve is left.
func (s Space) AboveReserve() int64 { return max(int64(min(s.Free, math.MaxInt64))-Reserve, 0) }

// IsTight reports whether half of the free space would be low: nothing is to be kept in reserve then.
func (s Space) IsTight() bool {
	s.Free /= 2
	return s.IsLow()
}

// Space measures the directory's file system now.
func (d *Dir) Space() (Space, error) {
	s, err := d.measureSpace(d.path)
	if err != nil {
		return Space{}, diskError(d.path, "measure free space: %w", err)
	}
	return s, nil
}

// checkSpace returns an error if the file system is too full for a start.
func (d *Dir) checkSpace() error {
	s, err := d.Space()
	if err == nil && s.Free < StartMinimum {
		return diskError(d.path, "%d MiB free, a start needs ≥ %d MiB free: make room on this file system", s.Free>>20, StartMinimum>>20)
	}
	return err
}

// Usage returns the disk space in bytes of the files in the directory, as du does. A file with several names counts once.
func (d *Dir) Usage() (bytes int64) {
	bySize := map[int64][]fs.FileInfo{}
	_ = fs.WalkDir(os.DirFS(d.path), ".", func(_ string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() { // files come and go meanwhile
			return nil
		}
		info, err := e.Info()
		if err == nil && !slices.ContainsFunc(bySize[info.Size()], func(other fs.FileInfo) bool { return os.SameFile(info, other) }) {
			bySize[info.Size()] = append(bySize[info.Size()], info)
			bytes += allocatedBytes(info)
		}
		return nil
	})
	return bytes
}
