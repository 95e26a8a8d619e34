package datadir

import (
	"io/fs"
	"math"
	"os"
	"slices"
)

// The thresholds of free space, in bytes.
const (
	// Reserve is kept free for the log and for the snapshot that frees space. Below it, no tasks
	// are spilled.
	Reserve = 32 << 20
	// StartMinimum is the free space that a master needs to start. It is the Reserve plus the log's
	// spare segment, which a master frees when it stops. A master that has kept its reserve can
	// therefore restart.
	StartMinimum = 64 << 20
	// Watermark is the free space below which new submits are rejected. On a large file system the
	// threshold is 5% of its size, up to maxWatermark.
	Watermark = 512 << 20

	watermarkPercent = 5
	// maxWatermark caps the free space that is required on a large disk. It is enough for the log
	// and a snapshot, and a master needs no more just because its disk is large.
	maxWatermark = 4 << 30
	// inodeWatermark is the number of free inodes below which creating files is unreliable. A
	// snapshot creates four.
	inodeWatermark = 64
)

// Space describes a file system's free space, as seen by an unprivileged user.
type Space struct {
	Free, Total uint64 // bytes
	FreeInodes  uint64
	TotalInodes uint64 // 0 if the file system does not count inodes
}

// IsLow reports whether new work should be rejected (DISK_LOW).
func (s Space) IsLow() bool {
	return s.AboveWatermark() < 0 || (s.TotalInodes > 0 && s.FreeInodes < inodeWatermark)
}

// IsExhausted reports whether space is so low that even running attempts cannot store large values
// for now. It is a lower threshold than IsLow, which rejects only new work.
func (s Space) IsExhausted() bool {
	return s.Free < Watermark/2 || (s.TotalInodes > 0 && s.FreeInodes < inodeWatermark)
}

// AboveWatermark returns how many bytes can be written until the space is low. It is negative below that point.
func (s Space) AboveWatermark() int64 {
	return int64(min(s.Free, math.MaxInt64)) - int64(max(Watermark, min(s.Total/100*watermarkPercent, maxWatermark)))
}

// AboveReserve returns how many bytes can be written until only the Reserve is left.
func (s Space) AboveReserve() int64 { return max(int64(min(s.Free, math.MaxInt64))-Reserve, 0) }

// IsTight reports whether the space would be low with half as many free bytes. Spare space should
// then be released.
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

// Usage returns the disk space of the files in the directory in bytes, as du does. A file with
// several hard links counts once.
func (d *Dir) Usage() (bytes int64) {
	bySize := map[int64][]fs.FileInfo{}
	_ = fs.WalkDir(os.DirFS(d.path), ".", func(_ string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() { // files may be created and deleted during the walk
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
